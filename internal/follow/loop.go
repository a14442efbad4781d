package follow

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

var (
	// ErrSameNamespace means that an import would empty its own source.
	ErrSameNamespace = errors.New("the source is the destination namespace itself, so nothing was written: import into another namespace")
	// ErrExporting means that an import would read what an export of its destination writes.
	ErrExporting = errors.New("an export of the destination namespace is still writing to the source, so no key was changed: stop or finish that export first")
	// errSourceImporting means that the source may be a copy that follows the destination. Emptying one would then empty both.
	errSourceImporting = errors.New("an unfinished import holds the source, and may be following the destination namespace, so no key was changed: " +
		"finish that import first, or import into an empty namespace without --replace")
	// errPartialExport means that an import would replace a namespace by an incomplete copy of itself.
	errPartialExport = errors.New("the source has only a part of an export of the destination namespace, so no key was changed: " +
		"resume that export, or delete the source's key " + importer.ExportKey + " to import that part anyway")
)

// exportSilence is how long an export's checkpoint must stay the same for the export to count as stopped. An export that was only
// stalled ends when it sees the import, because of Follower.RefuseImporting.
const exportSilence = 6 * commitEvery

// CheckNoLoop fails if an import from source would empty a namespace on which that source still depends.
func CheckNoLoop(ctx context.Context, source importer.Address, t *importer.Target) error {
	link := &scan.Link{Dial: source.Dial, Patience: source.Patience, Log: t.Log}
	defer link.Close()
	if err := link.Open(ctx); err != nil {
		if _, replied := errors.AsType[importer.ReplyError](err); !replied || importer.Permanent(err) {
			return importer.Unreachable("the source "+source.Host, err)
		}
	}
	from, err := infoOn(ctx, link)
	if err != nil {
		return err
	}
	exports, err := findExports(ctx, link, source, from)
	if err != nil {
		return err
	}
	if len(exports) == 0 && !from.IsAtoll() {
		return nil
	}
	into, err := destinationInfo(ctx, t)
	if err != nil {
		return err
	}
	deletesOriginal := t.Replace && !isImporting(into) // A namespace that an import holds is only a copy.
	switch {
	case sameNamespace(from, into):
		return ErrSameNamespace
	case deletesOriginal && isImporting(from):
		return errSourceImporting
	}
	for db, stored := range exports {
		if into[uidField] == "" || SourceOf(stored) != into[uidField] {
			continue
		}
		if err := checkExportStopped(ctx, link, source, db, stored); err != nil {
			return err
		}
		if deletesOriginal && isPartialCopy(stored) {
			return errPartialExport
		}
	}
	return nil
}

// findExports returns the checkpoints of the unfinished exports to a server, by the databases that hold them.
func findExports(ctx context.Context, link *scan.Link, server importer.Address, info scan.Info) (map[int]string, error) {
	if info.IsAtoll() && info["cluster_enabled"] == "1" { // No export writes to an Atoll in cluster mode.
		return nil, nil
	}
	candidates := []int{0}
	for field := range info {
		var db int
		if _, err := fmt.Sscanf(field, "db%d", &db); err == nil && db > 0 {
			candidates = append(candidates, db)
		}
	}
	exports := map[int]string{}
	for _, db := range candidates {
		stored, err := readExportKey(ctx, link, server, db)
		if err != nil {
			return nil, err
		}
		if stored != "" {
			exports[db] = stored
		}
	}
	return exports, nil
}

// checkExportStopped returns ErrExporting if the stored checkpoint is replaced within exportSilence.
func checkExportStopped(ctx context.Context, link *scan.Link, source importer.Address, db int, stored string) error {
	for range exportSilence / pollEvery {
		if err := scan.Wait(ctx, pollEvery); err != nil {
			return err
		}
		now, err := readExportKey(ctx, link, source, db)
		if err != nil || now == "" {
			return err
		}
		if now != stored {
			return ErrExporting
		}
	}
	return nil
}

func destinationInfo(ctx context.Context, t *importer.Target) (scan.Info, error) {
	info, err := readInfo(ctx, t.Dial)
	if err == nil {
		return info, nil
	}
	if _, replied := errors.AsType[importer.ReplyError](err); !replied {
		return nil, importer.Unreachable("Atoll", err)
	}
	link := linkTo(t, t.Dial)
	defer link.Close()
	return infoOn(ctx, link)
}

// infoOn returns no fields if the server refuses INFO.
func infoOn(ctx context.Context, link *scan.Link) (info scan.Info, err error) {
	err = link.DoWithRetry(ctx, func(c *importer.Conn) error {
		info, err = scan.ReadInfo(ctx, c)
		if importer.Refused(err) {
			return nil
		}
		return err
	})
	return info, err
}

func sameNamespace(a, b scan.Info) bool {
	if a[uidField] != "" && b[uidField] != "" {
		return a[uidField] == b[uidField]
	}
	// Earlier releases don't show a tenant which cluster it is in, so only the same node can be recognized.
	return a.IsAtoll() && a["namespace_id"] == b["namespace_id"] && a["run_id"] == b["run_id"]
}

// readExportKey returns the checkpoint of an export to the server, or "" if there is none or it can't be read. In a cluster, it
// points the link to the node that has the key.
func readExportKey(ctx context.Context, link *scan.Link, server importer.Address, db int) (stored string, err error) {
	if db != 0 {
		defer link.Close() // The link's next user expects database 0.
	}
	get := func(c *importer.Conn) error {
		if db != 0 {
			if _, err := c.Do(ctx, "SELECT", strconv.Itoa(db)); err != nil {
				return err
			}
		}
		reply, err := c.Do(ctx, "GET", importer.ExportKey)
		stored = textOf(reply)
		return err
	}
	err = link.DoWithRetry(ctx, get)
	if hasCode(err, "MOVED") {
		primaries, listErr := server.Primaries(ctx)
		if listErr != nil {
			return "", listErr
		}
		for i := 0; i < len(primaries) && hasCode(err, "MOVED"); i++ {
			link.Dial = primaries[i].Dial
			err = link.DoWithRetry(ctx, get)
		}
	}
	if importer.Refused(err) {
		return "", nil
	}
	return stored, err
}
