package follow

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

const (
	markFormat = "feed %x %d %x %d %q"
	// A node stores 1,024 bytes for an import. The mark shares them with the report.
	markBytes   = 600
	recordBytes = 1000
	// recordPrefix begins the names of the entries in IMPORT STATE that only extend another import's position.
	recordPrefix = "live cursors "
)

// marks stores an import's checkpoint as the mark of its position in every shard of the destinations. No client sees it as a key,
// and a failover loses it together with the data.
//
// The checkpoint of a source with several shards is too long for a mark. Its rest is stored beforehand in records, which are
// further imports in the first shard. Two sets of records alternate, so that an interrupted update leaves the earlier checkpoint
// intact. If a mark's records have been lost or overwritten, the Follower makes a full copy.
type marks struct {
	targets []*importer.Target
	digest  uint64 // Of the source and the routes. With others, the same cursors would stand for other data.
	link    *scan.Link
	set     int  // The set of records that was written last: 0 or 1.
	resumed bool // The targets still expect the units that an earlier run sent after its last mark.
}

// mark is a parsed mark.
type mark struct {
	digest   uint64
	set      int
	checksum uint64 // Of the whole checkpoint.
	records  int
	start    string
}

func newMarks(targets []*importer.Target, digest uint64) *marks {
	first := targets[0]
	dial := func(ctx context.Context) (*importer.Conn, error) { return first.Shards()[0].Dial(ctx) }
	return &marks{targets: targets, digest: digest, link: linkTo(first, dial)}
}

func recordName(set, i int) string { return fmt.Sprintf("%s%d.%d", recordPrefix, set, i) }

// parseAll returns the marks of all shards, or none unless all belong to this import.
func (m *marks) parseAll() (all []mark) {
	for i, t := range m.targets {
		for _, text := range t.ResumePoints() {
			var k mark
			_, err := fmt.Sscanf(text, markFormat, &k.digest, &k.set, &k.checksum, &k.records, &k.start)
			if err != nil || k.digest != m.digestOf(i) {
				return nil
			}
			all = append(all, k)
		}
	}
	return all
}

// digestOf differs between the targets, so that an import doesn't resume after two namespaces have changed places in --map.
func (m *marks) digestOf(target int) uint64 { return m.digest + uint64(target) }

func (m *marks) load(ctx context.Context) (checkpoints []string, err error) {
	all := m.parseAll()
	m.resumed = len(all) > 0
	var records map[string]string
	err = m.link.DoWithRetry(ctx, func(c *importer.Conn) (err error) {
		records, err = importer.Positions(ctx, c)
		return err
	})
	m.link.Close()
	for _, k := range all {
		parts := []string{k.start}
		for i := range min(k.records, len(records)) {
			parts = append(parts, records[recordName(k.set, i)])
		}
		text := strings.Join(parts, "")
		if xxhash.Sum64String(text) != k.checksum {
			text = ""
		}
		checkpoints = append(checkpoints, text)
		m.set = k.set
	}
	return checkpoints, err
}

func (m *marks) store(ctx context.Context, checkpoint string) error {
	if !m.resumed {
		if err := m.targets[0].Flush(ctx); err != nil {
			return err
		}
	}
	m.set = 1 - m.set
	start := checkpoint[:min(len(checkpoint), markBytes)]
	records := slices.Collect(slices.Chunk([]byte(checkpoint[len(start):]), recordBytes))
	if len(records) > 0 {
		if err := m.link.DoWithRetry(ctx, func(c *importer.Conn) error { return m.writeRecords(ctx, c, records) }); err != nil {
			return fmt.Errorf("store the import's cursors: %w", err)
		}
	}
	for i, t := range m.targets {
		text := fmt.Sprintf(markFormat, m.digestOf(i), m.set, xxhash.Sum64String(checkpoint), len(records), start)
		if err := m.writeMark(ctx, t, text); err != nil {
			return err
		}
	}
	m.resumed = false
	return nil
}

func (m *marks) writeMark(ctx context.Context, t *importer.Target, text string) error {
	if m.resumed {
		return t.Begin(ctx, importer.Beside, text)
	}
	if err := t.SetResumePoint(ctx, text); err != nil {
		return err
	}
	return t.Flush(ctx)
}

func (m *marks) writeRecords(ctx context.Context, c *importer.Conn, records [][]byte) error {
	stored, err := importer.Positions(ctx, c)
	if err != nil {
		return err
	}
	// Another importer's mark, or an earlier one that a failover has brought back, may refer to this set.
	if first := m.targets[0]; stored[first.Name] != first.StoredPosition() {
		return importer.ErrElsewhere
	}
	var commands [][]string
	for i, record := range records {
		name := recordName(m.set, i)
		if from, exists := stored[name]; exists {
			commands = append(commands, []string{"IMPORT", "APPLY", name, from, string(record), "STRICT"})
		} else {
			commands = append(commands, []string{"IMPORT", "BEGIN", name, "", string(record), "BESIDE"})
		}
	}
	return sendAll(ctx, c, commands)
}

func (m *marks) removeRecords(ctx context.Context) error {
	return m.link.DoWithRetry(ctx, func(c *importer.Conn) error {
		stored, err := importer.Positions(ctx, c)
		if err != nil {
			return err
		}
		var commands [][]string
		for name := range stored {
			if strings.HasPrefix(name, recordPrefix) {
				commands = append(commands, []string{"IMPORT", "END", name})
			}
		}
		return sendAll(ctx, c, commands)
	})
}

// sendAll sends commands on records, and returns the first error reply.
func sendAll(ctx context.Context, c *importer.Conn, commands [][]string) error {
	err := scan.Pipeline(ctx, c, commands, func(_ int, reply any) error {
		failure, _ := reply.(error)
		return failure
	})
	if hasCode(err, "IMPORTPOS") { // A delayed command of an earlier connection has arrived.
		return importer.ReplyError("TRYAGAIN the stored cursors have changed")
	}
	return err
}
