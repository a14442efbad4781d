package transfer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/datanode/importer"
)

// filePath returns the source argument if it is a file or a directory, and "" if it is a server address.
func filePath(text string) string {
	if strings.Contains(text, "://") {
		return ""
	}
	_, err := os.Stat(text)
	isFile := slices.Contains([]string{".rdb", ".aof", ".manifest", ".gz", ".zst", ".bz2"}, filepath.Ext(text))
	if err == nil || isFile || text == importer.Stdin {
		return text
	}
	if user, rest, _ := strings.Cut(text, ":"); !strings.Contains(user, "/") && strings.Contains(rest, "@") { // A password may have a slash.
		return ""
	}
	if host, db, _ := strings.Cut(text, "/"); !strings.ContainsRune(text, os.PathSeparator) || db == "0" && strings.Contains(host, ":") {
		return ""
	}
	return text
}

func importFile(ctx context.Context, p *cli.Program, l *importer.Live, path string, names []string) error {
	if f, ok := p.Stdin.(*os.File); ok && path == importer.Stdin && cli.IsTerminal(f) {
		return errors.New("the source is - (standard input), but standard input is a terminal: pipe a dump file into the command")
	}
	i := &importer.File{Path: path, Stdin: p.Stdin, SpoolDir: l.SpoolDir, SpoolMax: l.SpoolMax, Routes: l.Routes, Skip: l.Skip, ValueMax: l.ValueMax, Log: l.Log}
	stop := p.LogProgress(ctx, func() cli.Progress {
		read, size := i.Progress()
		text := fmt.Sprintf("%d values are written", i.Values.Load())
		switch {
		case size == 0:
			text = fmt.Sprintf("reading the input: %d MiB", read>>20)
		case i.Values.Load() == 0:
			text = "checking the file"
		}
		return cli.Progress{Text: text, Done: read, Total: size}
	})
	err := i.Run(ctx)
	stop()
	var commands int64
	for _, t := range l.Routes.Targets {
		commands += t.Done.Commands
	}
	if commands > 0 { // An append-only file may consist of commands alone.
		fmt.Fprintf(p.Stdout, "%d commands were executed.\n", commands)
	}
	return finishImport(ctx, p, err, importedBy(l, names))
}
