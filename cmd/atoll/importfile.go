package main

import (
	"context"
	"os"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
)

// filePath returns the path that a source is, empty if it is a server's address.
func filePath(text string) string {
	if strings.Contains(text, "://") {
		return ""
	}
	_, err := os.Stat(text)
	if err == nil || strings.ContainsRune(text, os.PathSeparator) || strings.HasSuffix(text, ".rdb") || strings.HasSuffix(text, ".aof") {
		return text
	}
	return ""
}

func (p *program) importFile(ctx context.Context, l *importer.Live, path string) error {
	i := &importer.File{Path: path, Routes: l.Routes, Skip: l.Skip, ValueMax: l.ValueMax, Log: l.Log}
	defer p.countValues(ctx, &i.Values)()
	return p.imported(ctx, i.Run(ctx), l.Routes.Targets)
}
