package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// measurements stores the last processor time of each build of a package's tests, as a multiple of the reference package's.
//
// The tests of a package that exceeds its budget have passed, so without this record the next run would take them from Go's test
// cache, and succeed. Like that cache, the record is shared by all clones and concurrent runs, and is keyed by what was compiled.
type measurements struct {
	dir      string
	column   string            // The column of budgetFile. If it is empty, nothing is stored.
	buildIDs map[string]string // By folder.
}

// latestBuild is the build id of a second record, which has a package's latest measurement. It applies to a build without a record:
// a change to unused code gives a new build id, but the same binary, whose result Go takes from its cache.
const latestBuild = "latest"

func (m measurements) file(folder, buildID string) string {
	sum := sha256.Sum256([]byte(folder + " " + buildID))
	return filepath.Join(m.dir, fmt.Sprintf("%s-%x", m.column, sum[:16]))
}

// last returns 0 if the package was never measured. An unreadable record exceeds every budget, so that it is measured again.
func (m measurements) last(folder string) float64 {
	text, err := os.ReadFile(m.file(folder, m.buildIDs[folder]))
	if errors.Is(err, fs.ErrNotExist) {
		text, err = os.ReadFile(m.file(folder, latestBuild))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	if err != nil {
		return math.Inf(1)
	}
	multiple, err := strconv.ParseFloat(string(text), 64)
	if err != nil {
		return math.Inf(1)
	}
	return multiple
}

// record stores the costs of the packages that have run. If tests have failed or were interrupted, the costs are partial, and only
// raise a record.
func (m measurements) record(costs map[string]time.Duration, partial bool) error {
	unit := costs[referencePackage]
	if m.column == "" || unit == 0 {
		return nil
	}
	for folder, cost := range costs {
		multiple := float64(cost) / float64(unit)
		if partial && multiple <= m.last(folder) {
			continue
		}
		for _, buildID := range []string{m.buildIDs[folder], latestBuild} {
			if err := os.WriteFile(m.file(folder, buildID), fmt.Append(nil, multiple), 0o644); err != nil {
				return fmt.Errorf("record the processor time of %s: %w", folder, err)
			}
		}
	}
	return nil
}
