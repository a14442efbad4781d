package importer

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/atolldb/atoll/datanode/internal/search/exchange"
	"github.com/atolldb/atoll/datanode/rdb"
)

// Search indexes are imported as the commands that define them, and before the keys, so that they are complete when the import
// ends. An index that the node refuses is counted as left out, and doesn't stop the import, because no data is lost with it.

// importModuleIndexes imports RediSearch's record in an RDB file.
func (f *follower) importModuleIndexes(ctx context.Context, rec *rdb.Record) error {
	if f.atollIndexes { // Atoll's own AUX fields had the same definitions.
		return nil
	}
	indexes, err := exchange.DecodeModule(rec.Module.Version(), rec.Value)
	if err != nil {
		f.Routes.Targets[0].ReportSkipped("all search indexes: "+err.Error(), "")
	}
	for _, x := range indexes {
		if err := f.importIndex(ctx, x); err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) importIndex(ctx context.Context, x *exchange.Index) error {
	f.sawIndexes = true
	to, err := f.Routes.forDB(x.DB)
	if err != nil {
		return err
	}
	if to.Target < 0 {
		f.Routes.Targets[0].ReportUnselected("search index in database "+strconv.Itoa(x.DB), x.Name)
		return nil
	}
	t := f.Routes.Targets[to.Target]
	losses, isNew := lossesOf(x), true
	if shared := f.clusterIndexes; shared != nil {
		shared.mu.Lock()
		defer shared.mu.Unlock()
		losses, isNew = shared.seen.add(x)
	}
	for _, kind := range losses {
		t.ReportSkipped(kind, x.Name)
	}
	if x.Err != nil || !isNew && len(x.Aliases) == 0 {
		return nil
	}
	x = t.fitFormat(x)
	commands := createCommands(to.DB, x)
	switch {
	case !isNew:
		commands = aliasCommands(to.DB, x.Name, x.Aliases)
	case x.DB != 0 && to.DB != 0 && !t.sharded(): // An index gets into another database only by SWAPDB.
		swap := []Command{newCommand(0, "SWAPDB", "0", strconv.Itoa(to.DB))}
		commands = slices.Concat(swap, createCommands(0, x), swap)
	}
	if err := t.Apply(ctx, false, commands...); err != nil || f.clusterIndexes == nil {
		return err
	}
	return t.Flush(ctx)
}

// sharedIndexes holds the indexes in the snapshots of a cluster's primaries.
type sharedIndexes struct {
	mu   sync.Mutex // Held until the node has created a new index, so that another primary's aliases and changes find it.
	seen Indexes
}

// isSearchCommand reports whether an upper-case name is one of RediSearch's commands, other than those for suggestions, which are keys.
func isSearchCommand(name string) bool {
	return strings.HasPrefix(strings.TrimPrefix(name, "_"), "FT.") && !strings.Contains(name, ".SUG")
}

// queueSearchCommand queues the commands that have the effect of one that RediSearch has replicated. Most of those are internal
// variants of the public commands, and they begin with an underscore in a cluster and in Redis 8.
func (f *follower) queueSearchCommand(to Route, name string, words [][]byte) {
	queue := func(name string, args [][]byte) { f.queue(to.Target, to.DB, append([][]byte{[]byte(name)}, args...)) }
	args, first := words[1:], words[1:min(len(words), 2)]
	switch strings.TrimPrefix(name, "_") {
	case "FT._CREATEIFNX":
		f.reportPhonetics(words)
		queue("FT.CREATE", args)
	case "FT._ALTERIFNX":
		f.reportPhonetics(words)
		queue("FT.ALTER", args)
	case "FT._DROPINDEXIFX", "FT._DROPIFX": // The documents are deleted by separate commands.
		queue("FT.DROPINDEX", first)
	case "FT._ALIASADDIFNX":
		queue("FT.ALIASUPDATE", args)
	case "FT._ALIASDELIFX":
		queue("FT.ALIASDEL", args)
	case "FT.ALIASUPDATE": // The alias must leave its old index even if the new one was left out.
		queue("FT.ALIASDEL", first)
		queue("FT.ALIASUPDATE", args)
	case "FT.SYNUPDATE":
		f.queueReportNote(LeftOut, exchange.LostSynonyms, words)
	case "FT.DICTADD", "FT.DICTDEL":
		f.queueReportNote(LeftOut, "change of a spelling dictionary", words)
	default:
		queue(name, args)
	}
}

// reportIndexRisks reports a command that may take an index or an alias away from the namespace, although the source keeps it.
func (f *follower) reportIndexRisks(ctx context.Context, name string, words [][]byte) error {
	switch {
	case f.Skip[name]:
	case name == "SWAPDB" && len(words) == 3 && named(words[1], "0") != named(words[2], "0"):
		indexed, err := f.mayHaveIndexes(ctx)
		if indexed {
			f.queueReportNote(LeftOut, "search indexes of database 0: SWAPDB has moved them with their keys, which Redis doesn't do", words)
		}
		return err
	case f.Shard && isSearchCommand(name):
		return f.reportUncheckableChange(ctx, name, words)
	}
	return nil
}

// mayHaveIndexes reports whether the import may have created an index, also on an earlier connection or in an earlier run.
func (f *follower) mayHaveIndexes(ctx context.Context) (bool, error) {
	if f.sawIndexes || f.replica == nil || f.replica.full { // Files are always read from their start.
		return f.sawIndexes, nil
	}
	present, err := dialAndListIndexes(ctx, f.Routes.Targets[0].Dial)
	if errors.Is(err, ErrUnknown) {
		return true, nil
	}
	return len(present) > 0, err
}

func (f *follower) reportPhonetics(words [][]byte) {
	for i := 1; i < len(words); i++ {
		if named(words[i-1], "PHONETIC") && strings.HasPrefix(string(words[i]), "dm:") {
			f.queueReportNote(LeftOut, exchange.LostPhonetics, words)
			return
		}
	}
}

// indexCommands maps each command that changes a definition to its description in the report.
var indexCommands = map[string]string{
	"FT.CREATE": "search index", "FT.ALTER": "new fields of a search index", "FT.DROPINDEX": "removal of a search index",
	"FT.ALIASUPDATE": "alias of a search index", "FT.ALIASDEL": "removal of a search index's alias",
}

// skipRefusedIndexCommand reports whether the refused item i of the oldest batch changes a definition. If so, it removes the item.
func (w *shardWriter) skipRefusedIndexCommand(ctx context.Context, i int, r *Refusal) bool {
	command, name, _ := strings.Cut(r.Command, " ")
	kind, isIndex := indexCommands[strings.ToUpper(command)]
	if !isIndex || sharedLimit(r.Text) {
		return false
	}
	switch reply := ReplyError(strings.ToLower(r.Text)); {
	case w.target.preparingIndexes: // The command will be repeated at the end.
	case isReply(reply, "unknown index name", "alias does not exist"): // The index was left out, or another primary has removed it.
	case w.target.sourceRanges > 0 && isReply(reply, "index already exists", "duplicate field"): // Each primary sends each change.
		if !w.repeatsDefinition(ctx, i) {
			w.reportForOldestBatch(newNote(LeftOut, conflictingIndex, name))
		}
	default:
		w.reportForOldestBatch(newNote(LeftOut, kind+": "+r.Text, name))
	}
	w.sent[0].removeItem(i)
	return true
}
