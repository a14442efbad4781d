package server

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/internal/testkit/goldentest"
	"github.com/atolldb/atoll/metadata"
	"github.com/atolldb/atoll/rpc/metric"
)

const metricsFile = "../../../../docs/reference/metrics.md"

// TestMetricsReference checks that the reference page matches the registry's descriptors.
func TestMetricsReference(t *testing.T) {
	goldentest.Check(t, metricsFile, metricsReference(t))
}

// described holds the help text and the labels from a metric's descriptor.
type described struct{ help, labels string }

// describe returns a registry's atoll_* metrics by name. It parses each descriptor's text, since the fields are not
// exported.
func describe(t *testing.T, r *prometheus.Registry) map[string]described {
	t.Helper()
	c := make(chan *prometheus.Desc)
	go func() {
		defer close(c)
		r.Describe(c)
	}()
	all := map[string]described{}
	pattern := regexp.MustCompile(`^Desc\{fqName: "(\w+)", help: "(.*?)"(?:, unit: "\w*")?, constLabels: \{\}, variableLabels: \{([\w,]*)\}\}$`)
	for d := range c {
		if !strings.Contains(d.String(), `fqName: "atoll_`) {
			continue
		}
		parts := pattern.FindStringSubmatch(d.String())
		if parts == nil {
			t.Errorf("a descriptor in another form: %s", d)
			continue
		}
		all[parts[1]] = described{parts[2], strings.ReplaceAll(parts[3], ",", ", ")}
	}
	return all
}

func metricsReference(t *testing.T) string {
	t.Helper()
	var b strings.Builder
	common := map[string]bool{}
	b.WriteString(`# Metrics

Generated from the registry's descriptors by ` + "`go test ./cmd/atoll/internal/server -run TestMetricsReference -update`" + `.

With ` + "`metrics-addr`" + ` a process serves these at ` + "`/metrics`" + ` in Prometheus' form, with those of the Go runtime (` + "`go_*`" + `) and of the
process (` + "`process_*`" + `). Counters reset when a process restarts. ` + "`namespace`" + ` is a namespace's name, or ` + "`_other`" + ` for all that have no
label of their own: see ` + "`metrics-namespaces`" + ` in [Configuration](configuration.md). A renamed namespace continues under its new name.
`)
	for _, part := range []struct {
		title string
		meta  *metadata.Node
		data  *datanode.Node
	}{{"Every process", nil, nil}, {"With a metadata node", new(metadata.Node), nil}, {"With a data node", nil, new(datanode.Node)}} {
		r, err := newRegistry(nil, func() certificates { return nil }, part.meta, part.data, 1)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&b, "\n## %s\n\n| metric | kind | labels | description |\n|---|---|---|---|\n", part.title)
		all := describe(t, r)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if common[name] {
				continue
			}
			common[name] = part.meta == nil && part.data == nil
			kind := "gauge"
			if metric.IsCounter(name) {
				kind = "counter"
			} else if metric.IsHistogram(name) {
				kind = "histogram"
			}
			fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", name, kind, all[name].labels, all[name].help)
		}
	}
	return b.String()
}
