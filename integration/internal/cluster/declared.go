package cluster

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/porttest"
)

// The secrets of a Declared cluster.
const (
	DeclaredSecret     = "0123456789abcdef0123456789abcdef"
	DeclaredAdminToken = "the-first-admin-token"
)

// Declared is a cluster whose nodes share a peer list and a secret, and serve HTTP probes.
type Declared struct {
	T           *testing.T
	Metas, Data []*Process
}

// Declare prepares metadata nodes of a kind ("meta" or "server") and data nodes, without starting any.
func Declare(t *testing.T, kind string, metas, data int) *Declared {
	t.Helper()
	d := &Declared{T: t}
	token := filepath.Join(t.TempDir(), "admin-token")
	Must(t, os.WriteFile(token, []byte(DeclaredAdminToken+"\n"), 0o400))
	for range metas {
		d.Metas = append(d.Metas, NewProcess(t, kind, "--admin-token-file", token))
	}
	for i, p := range d.Metas {
		p.Args = append(p.Args, d.args(fmt.Sprintf("meta-%d", i+1))...)
	}
	for range data {
		d.AddDataNode()
	}
	return d
}

// AddDataNode prepares another data node, without starting it.
func (d *Declared) AddDataNode(args ...string) *Process {
	p := NewProcess(d.T, "data", append(d.args(fmt.Sprintf("data-%d", len(d.Data)+1)), args...)...)
	p.HTTPAddr, p.TokenDir = d.Metas[0].HTTPAddr, d.Metas[0].Dir
	d.Data = append(d.Data, p)
	return p
}

func (d *Declared) args(id string) []string {
	var join []string
	for _, p := range d.Metas {
		join = append(join, p.ClusterAddr)
	}
	return []string{
		"--node-id", id, "--join", strings.Join(join, ","), "--bootstrap-expect", strconv.Itoa(len(join)),
		"--cluster-secret", DeclaredSecret, "--probe-addr", porttest.Addr(d.T),
	}
}

// All returns the metadata nodes, followed by the data nodes.
func (d *Declared) All() []*Process { return slices.Concat(d.Metas, d.Data) }

// StartAll starts the nodes that aren't running, and waits until all are ready.
func (d *Declared) StartAll() {
	d.T.Helper()
	for _, p := range d.All() {
		if !p.Running() {
			p.Start()
		}
	}
	for _, p := range d.All() {
		p.WaitProbe("/readyz", "ok")
	}
}

// SetFlag replaces the value of a flag that the process already has, for its next start.
func (p *Process) SetFlag(flag, value string) { p.Args[slices.Index(p.Args, flag)+1] = value }

// Wipe kills the process and deletes its data directory.
func (p *Process) Wipe() {
	p.T.Helper()
	p.Kill()
	if err := os.RemoveAll(p.Dir); err != nil {
		p.T.Fatal(err)
	}
}

// Probe returns the response to an HTTP probe: "ok", or the reason that came with status 503.
func (p *Process) Probe(ctx context.Context, path string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+FlagValue(p.Args, "--probe-addr")+path, nil)
	if err != nil {
		return "", err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	text, want := strings.TrimSpace(string(body)), http.StatusServiceUnavailable
	if text == "ok" {
		want = http.StatusOK
	}
	if err == nil && response.StatusCode != want {
		err = fmt.Errorf("status %d with %q", response.StatusCode, text)
	}
	return text, err
}

// WaitProbe waits until a probe answers "ok", or a reason that contains want.
func (p *Process) WaitProbe(path, want string) {
	p.T.Helper()
	p.RetryUntil(fmt.Sprintf("answering %s with %q", path, want), func(ctx context.Context) error {
		got, err := p.Probe(ctx, path)
		if err == nil && (!strings.Contains(got, want) || (got == "ok") != (want == "ok")) {
			err = fmt.Errorf("it answers %q", got)
		}
		return err
	})
}
