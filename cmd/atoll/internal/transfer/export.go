package transfer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/internal/redis/keytype"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

// exportResult is what an export has written.
type exportResult struct {
	File  string
	Keys  int
	Bytes int64
	// modules counts, by type, the keys that Redis can only load with its modules, or loads as another type.
	modules [keytype.End]int
	indexes int
	// needsSearch is set if the file has RediSearch's record. atollOnly has the quoted names of the indexes that the record lacks.
	needsSearch bool
	atollOnly   string
}

// MarshalJSON adds a field such as "json_documents" for each module's type that the export has.
func (r exportResult) MarshalJSON() ([]byte, error) {
	file, err := json.Marshal(r.File)
	b := fmt.Appendf(nil, `{"file":%s,"keys":%d,"bytes":%d`, file, r.Keys, r.Bytes)
	for t, info := range keytype.All() {
		if r.modules[t] > 0 {
			b = fmt.Appendf(b, ",%q:%d", strings.NewReplacer(" ", "_", "-", "_").Replace(strings.ToLower(info.Plural)), r.modules[t])
		}
	}
	if r.indexes > 0 {
		b = fmt.Appendf(b, `,"search_indexes":%d`, r.indexes)
	}
	return append(b, '}'), err
}

// warnIfModulesNeeded tells the user if the file needs modules. A server without them refuses the whole file.
func (r exportResult) warnIfModulesNeeded(out io.Writer) {
	var counts, products []string
	for t, info := range keytype.All() {
		if r.modules[t] == 0 {
			continue
		}
		if info.Module.Product == "" {
			fmt.Fprintf(out, "The export has %s (%d), which Redis loads as plain sets. An import of this file into Atoll restores their type.\n", info.Plural, r.modules[t])
			continue
		}
		counts = append(counts, fmt.Sprintf("%s (%d)", info.Plural, r.modules[t]))
		if !slices.Contains(products, info.Module.Product) {
			products = append(products, info.Module.Product)
		}
	}
	if len(counts) > 0 {
		fmt.Fprintf(out, "The export has %s. Load it into Redis 8, or into an earlier Redis with %s.\n",
			strings.Join(counts, " and "), strings.Join(products, " and "))
	}
	if r.needsSearch {
		fmt.Fprintf(out, "The export has search indexes (%d). Load it into Redis 8, or into an earlier Redis with RediSearch. "+
			"For Valkey, or Redis without that module, export with --no-indexes.\n", r.indexes)
	}
	if r.atollOnly != "" {
		fmt.Fprintf(out, "Only Atoll will load these indexes, which are outside database 0 or beyond RediSearch's limits:%s\n", r.atollOnly)
	}
}

// ExportCommand builds the "atoll export" command.
func ExportCommand(p *cli.Program) *cobra.Command {
	var file string
	var live liveExportFlags
	keys := config.AdminKeys("resp-addr", "resp-tls-addr", "resp-tls-cert", "resp-socket")
	c := p.Command("export [NAMESPACE...]", "Export a namespace as an RDB file, or live into a Redis, Valkey or Kvrocks", cobra.ArbitraryArgs, keys,
		func(ctx context.Context, c *config.Config, args []string) error {
			if err := live.check(file, args); err != nil {
				return err
			}
			if live.to != "" {
				return exportLive(ctx, p, c, &live, args)
			}
			token, err := cli.BearerToken(c)
			if err != nil {
				return err
			}
			e := &export{Program: p, Config: c, namespace: args[0], token: token, noIndexes: live.noIndexes}
			defer e.revokeTemporaryToken(ctx)
			if file == "-" {
				done, err := e.writeTo(ctx, p.Stdout)
				if err == nil {
					done.warnIfModulesNeeded(p.Stderr)
				}
				return err
			}
			done, err := e.writeFile(ctx, file)
			if err != nil {
				return err
			}
			done.warnIfModulesNeeded(p.Stderr)
			t := cli.Row([]string{"FILE", "KEYS", "BYTES"}, done.File, done.Keys, cli.ByteSize(done.Bytes))
			return p.Print(c, done, t)
		})
	c.Flags().StringVar(&file, "rdb", "", "output file, replaced only once the export is complete; - is stdout")
	c.Flags().BoolVar(&live.noIndexes, "no-indexes", false, "leave out the search indexes, for a server without RediSearch")
	live.register(c.Flags())
	c.Long = c.Short + `.

The file of --rdb is a snapshot of all databases and functions of the namespace at the start of the export. Writes are not
blocked. Redis 7.0 and later and Valkey can load it; if hash fields have expiry times, only Redis 7.4 and later can. JSON
documents, Bloom filters, t-digests and time series need Redis 8, or the modules RedisJSON, RedisBloom and RedisTimeSeries.
Search indexes need Redis 8 or RediSearch. Redis loads sorted integers as sets. Any node of the group can serve the export,
including a replica. The shards of a sharded namespace are read from their primaries, one snapshot after the other.

` + liveExportHelp + `

The token may be any token of the namespace, including a read-only one. With an admin token, a temporary token is
created for the duration of the export.`
	return c
}

// export is the state of one run of the "atoll export" command.
type export struct {
	*cli.Program
	*config.Config
	namespace, token string
	admin            *adminapi.Client
	tempToken        *cli.TemporaryToken
	noIndexes        bool
	loggedIn         bool // A login has shown that the token belongs to the namespace.
}

// writeFile exports to a temporary file next to name, verifies that file, and renames it to name.
func (e *export) writeFile(ctx context.Context, name string) (done exportResult, err error) {
	f, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".*.tmp")
	if err != nil {
		return done, fmt.Errorf("export: %w", config.StripPath(err))
	}
	defer func() {
		if err = errors.Join(err, f.Close()); err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()
	if done, err = e.writeTo(ctx, f); err != nil {
		return done, err
	}
	if err = f.Sync(); err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return done, fmt.Errorf("export: %w", config.StripPath(err))
	}
	var found exportResult
	err = e.verifyRDB(ctx, f, "reading the file back", done.Keys, &found)
	if err == nil && found != done {
		err = errors.New("the file differs from what was written")
	}
	if err != nil {
		return done, fmt.Errorf("read back %s: %w", f.Name(), err)
	}
	if err := os.Rename(f.Name(), name); err != nil {
		return done, fmt.Errorf("export: %w", config.StripPath(err))
	}
	done.File = name
	return done, atomicfile.SyncDir(filepath.Dir(name))
}

// writeTo writes the export to out. It joins the files of all shards, and ends the result only if it has them all.
func (e *export) writeTo(ctx context.Context, out io.Writer) (done exportResult, err error) {
	file, total := &rdbJoiner{out: out, stderr: e.Stderr, noIndexes: e.noIndexes}, 0
	shards, err := importer.ListShards(ctx, e.dial)
	if err == nil {
		err = importer.VisitShards(ctx, shards, func(s importer.Shard, c *importer.Conn) error {
			keys, timed, err := countKeys(ctx, c)
			if total += keys; timed && s.Slots.First > 0 { // The first shard's own header says what it needs.
				file.version = rdb.VersionTimed
			}
			if importer.Refused(err) { // Both results are only hints.
				return nil
			}
			return err
		})
	}
	if err == nil {
		err = importer.VisitShards(ctx, shards, func(s importer.Shard, c *importer.Conn) error {
			defer context.AfterFunc(ctx, func() { _ = c.Close() })()
			in, err := file.requestFile(ctx, c)
			if err == nil {
				err = e.verifyRDB(ctx, in, "exporting", total, &done)
			}
			if err == nil {
				err = file.endFile(c.R)
			}
			// A node runs one export of a namespace at a time. Any answer shows that this one has ended there.
			if err == nil && s.Slots.Last < hashslot.Count-1 {
				_, _ = c.Do(ctx, "PING")
			}
			return err
		})
	}
	if err == nil {
		done.Bytes, err = file.close()
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return done, fmt.Errorf("export %s: %w", e.namespace, err)
	}
	return done, nil
}

// exportValueMax is the size of the largest value that the RDB reader loads while it checks the stream. Larger values
// are skipped by the reader, but are still exported.
const exportValueMax = 64 << 20

// countKeys returns how many keys a shard has in all databases, and whether any hash has fields that expire.
func countKeys(ctx context.Context, c *importer.Conn) (keys int, timed bool, err error) {
	reply, err := c.Do(ctx, "INFO", "keyspace")
	info, _ := reply.([]byte)
	for line := range strings.Lines(string(info)) {
		var db, count int
		if _, err := fmt.Sscanf(line, "db%d:keys=%d", &db, &count); err == nil {
			keys, timed = keys+count, timed || !strings.Contains(line, "subexpiry=0")
		}
	}
	return keys, timed, err
}

// verifyRDB reads an RDB file to its end, verifies the checksum, adds its contents to found, and shows the progress. total is the
// number of keys that found is expected to reach.
func (e *export) verifyRDB(ctx context.Context, in io.Reader, step string, total int, found *exportResult) error {
	var keysRead, bytesRead atomic.Int64
	defer e.ShowProgress(ctx, func() cli.Progress {
		n := keysRead.Load()
		return cli.Progress{Text: fmt.Sprintf("%s: %d keys, %d MiB", step, n, bytesRead.Load()>>20), Done: n, Total: int64(total)}
	})()
	r, before := rdb.NewReader(in, exportValueMax), found.Bytes
	for {
		rec, err := r.Next()
		switch found.Bytes = before + r.Offset(); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case rec.HasIndexes():
			found.needsSearch = true
		case rec.Kind == rdb.Aux && string(rec.Name) == rdb.AuxIndex:
			found.indexes++
		case rec.Kind == rdb.Aux && string(rec.Name) == rdb.AuxAtollOnlyIndex:
			found.atollOnly += fmt.Sprintf(" %q", rec.Value)
		case rec.Kind == rdb.Key || rec.Kind == rdb.Skipped:
			found.Keys++
		}
		if t := cmp.Or(rec.Module.DataType().KeyType(), rec.MarkedType()); t.Info().Module != nil {
			found.modules[t]++
		}
		keysRead.Store(int64(found.Keys))
		bytesRead.Store(found.Bytes)
	}
}

// dial connects to a data node and authenticates in the namespace. An admin token is valid only in the default
// namespace, so for any other namespace dial creates a temporary token.
func (e *export) dial(ctx context.Context) (*importer.Conn, error) {
	if cli.IsOnlyForAPI(e.token) {
		if err := e.createTemporaryToken(ctx); err != nil {
			return nil, err
		}
	} else if isDefaultNamespace(e.namespace) && !e.loggedIn {
		e.tryExemptToken(ctx)
	}
	return dialWhenAdmitted(ctx, e.dialAndLogIn)
}

// tryExemptToken replaces an admin token for an export of the default namespace.
func (e *export) tryExemptToken(ctx context.Context) {
	admin, err := cli.NewAdminClient(e.Config, e.token)
	if err != nil {
		return
	}
	e.admin = admin
	e.tempToken = exemptTokenForDefault(ctx, admin, e.namespace, e.token, cli.LabelExport)
	if e.tempToken != nil {
		e.token = e.tempToken.Secret
	}
}

func (e *export) dialAndLogIn(ctx context.Context) (*importer.Conn, error) {
	for {
		raw, err := cli.DialTrusted(ctx, e.Config)
		if err != nil {
			return nil, err
		}
		conn := importer.NewConn(raw)
		login := []string{"AUTH", e.namespace, e.token}
		if e.loggedIn { // The namespace may have been renamed since.
			login = []string{"AUTH", e.token}
		}
		if _, err = conn.Do(ctx, login...); err == nil {
			e.loggedIn = true
			return conn, nil
		}
		_ = conn.Close()
		if e.loggedIn || e.tempToken != nil || !strings.HasPrefix(err.Error(), "WRONGPASS") {
			return nil, err
		}
		if err := e.createTemporaryToken(ctx); err != nil {
			return nil, err
		}
	}
}

func (e *export) createTemporaryToken(ctx context.Context) (err error) {
	if e.admin, err = cli.NewAdminClient(e.Config, e.token); err != nil {
		return err
	}
	if e.tempToken, err = cli.NewReaderToken(ctx, e.admin, e.namespace, cli.LabelExport); err != nil {
		return fmt.Errorf("the token doesn't belong to %s, and using it as an admin token to create a temporary token for that namespace failed: %w", e.namespace, err)
	}
	e.token = e.tempToken.Secret
	return nil
}

// revokeTemporaryToken revokes the temporary token, if there is one.
func (e *export) revokeTemporaryToken(ctx context.Context) {
	if e.tempToken != nil {
		_ = e.tempToken.Revoke(ctx) // If this fails, the token expires.
	}
	if e.admin != nil {
		e.admin.Close()
	}
}
