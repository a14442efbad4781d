package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
)

// filePath returns the path that a source is, empty if it is a server's address.
func filePath(text string) string {
	if strings.Contains(text, "://") {
		return ""
	}
	_, err := os.Stat(text)
	isFile := slices.Contains([]string{".rdb", ".aof", ".manifest", ".gz", ".zst", ".bz2"}, filepath.Ext(text))
	if err == nil || isFile || text == importer.Stdin {
		return text
	}
	if host, db, _ := strings.Cut(text, "/"); !strings.ContainsRune(text, os.PathSeparator) || db == "0" && strings.Contains(host, ":") {
		return ""
	}
	return text
}

func (p *program) importFile(ctx context.Context, l *importer.Live, path string) error {
	if f, ok := p.stdin.(*os.File); ok && path == importer.Stdin && isTerminal(f) {
		return errors.New("- reads a dump from standard input, which is a terminal: pipe a file into the command")
	}
	i := &importer.File{Path: path, Stdin: p.stdin, SpoolDir: l.SpoolDir, SpoolMax: l.SpoolMax, Routes: l.Routes, Skip: l.Skip, ValueMax: l.ValueMax, Log: l.Log}
	stop := p.logProgress(ctx, func() progress {
		read, size := i.Progress()
		text := fmt.Sprintf("%d values are written", i.Values.Load())
		switch {
		case size == 0:
			text = fmt.Sprintf("reading the input: %d MiB", read>>20)
		case i.Values.Load() == 0:
			text = "checking the file"
		}
		return progress{text: text, done: read, total: size}
	})
	err := i.Run(ctx)
	stop()
	var commands int64
	for _, t := range l.Routes.Targets {
		commands += t.Done.Commands
	}
	if commands > 0 { // an append-only file may hold nothing else
		fmt.Fprintf(p.stdout, "%d commands were executed.\n", commands)
	}
	return p.imported(ctx, err, l.Routes.Targets)
}
