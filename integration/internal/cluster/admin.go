package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// AdminToken returns the cluster's admin token.
func (p *Process) AdminToken() string {
	p.T.Helper()
	data, err := os.ReadFile(filepath.Join(p.TokenDir, "admin-token"))
	if err != nil {
		p.T.Fatal(err)
	}
	return strings.TrimSpace(string(data))
}

// NewAdminClient is adminapi.NewClient on the machine of the test's clients.
func NewAdminClient(addr, token string, options ...adminapi.ClientOption) (*adminapi.Client, error) {
	return adminapi.NewClient(addr, token, append(options, func(t *http.Transport) { t.DialContext = Dial })...)
}

// Admin returns a client of the admin API.
func (p *Process) Admin() *adminapi.Client {
	p.T.Helper()
	c, err := NewAdminClient(p.HTTPAddr, p.AdminToken())
	if err != nil {
		p.T.Fatal(err)
	}
	p.T.Cleanup(c.Close)
	return c
}

// CreateNamespace creates a namespace and returns its token. All live nodes know the token when it returns.
func (p *Process) CreateNamespace(name string) string {
	p.T.Helper()
	return p.CreateNamespaceWith(adminapi.CreateNamespace{Name: name})
}

// CreateNamespaceWith is like CreateNamespace, for a namespace with settings.
func (p *Process) CreateNamespaceWith(in adminapi.CreateNamespace) string {
	p.T.Helper()
	in.Token = &adminapi.CreateToken{}
	out, err := p.Admin().CreateNamespace(context.Background(), in, adminapi.WaitApplied(ReadyWait))
	if err != nil {
		p.T.Fatal(err)
	}
	if len(out.LaggingNodes) > len(out.UnreachableNodes) {
		p.T.Fatalf("nodes %v have not applied the namespace in time", out.LaggingNodes)
	}
	return out.Token.Secret
}

// CreateToken creates a token with the given secret and returns the token's id.
func (p *Process) CreateToken(namespace, secret string) string {
	p.T.Helper()
	fields := strings.Fields(p.MustCLI("token", "create", namespace, "--secret", secret))
	return fields[len(fields)-3]
}

// Command prepares an atoll command that uses this node's admin API.
func (p *Process) Command(args ...string) *Command {
	cmd := NewCommand(p.T, args...)
	cmd.Env = append(cmd.Env, "ATOLL_ADMIN_ADDR="+p.HTTPAddr, "ATOLL_DATA_DIR="+p.TokenDir)
	return cmd
}

// CLI runs an atoll command against this node's admin API.
func (p *Process) CLI(args ...string) (stdout, stderr string, err error) {
	p.T.Helper()
	cmd := p.Command(args...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err = cmd.Run()
	return out.String(), errs.String(), err
}

// MustCLI is like CLI, but requires success and an empty stderr. It returns stdout.
func (p *Process) MustCLI(args ...string) string {
	p.T.Helper()
	stdout, stderr, err := p.CLI(args...)
	if err != nil || stderr != "" {
		p.T.Fatalf("atoll %s: %v\n%s", strings.Join(args, " "), err, stderr)
	}
	return stdout
}

// FirstGroupAndNodes returns the cluster's first group, and all nodes by id.
func (p *Process) FirstGroupAndNodes(ctx context.Context) (adminapi.Group, map[string]adminapi.Node, error) {
	c := p.Admin()
	list, err := c.Groups(ctx)
	if err != nil {
		return adminapi.Group{}, nil, err
	}
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return adminapi.Group{}, nil, err
	}
	byID := make(map[string]adminapi.Node)
	for _, n := range nodes.Nodes {
		byID[n.ID] = n
	}
	if len(list.Groups) == 0 {
		return adminapi.Group{}, nil, errors.New("there is no group")
	}
	return list.Groups[0], byID, nil
}

// AwaitNodeID waits until the data node d reports that it is serving, and returns its id.
func (p *Process) AwaitNodeID(d *Process) string {
	p.T.Helper()
	id := ""
	d.RetryUntil("registered", func(ctx context.Context) error {
		_, nodes, err := p.FirstGroupAndNodes(ctx)
		for _, n := range nodes {
			if n.ClusterAddr == d.ClusterAddr && n.Report != nil && n.Report.State == "serving" {
				id = n.ID
				return nil
			}
		}
		return errors.Join(err, errors.New("not serving yet"))
	})
	return id
}

// VerifyReport is what `atoll debug verify --output json` prints.
type VerifyReport struct {
	Findings []struct {
		File       string   `json:"file"`
		Offset     *int64   `json:"offset"`
		What       string   `json:"what"`
		Namespaces []string `json:"namespaces"`
	} `json:"findings"`
	Data struct {
		Rows       uint64 `json:"rows"`
		Entries    uint64 `json:"entries"`
		Namespaces int    `json:"namespaces"`
	} `json:"data"`
	Metadata struct {
		Entries uint64 `json:"entries"`
	} `json:"metadata"`
}

// VerifyDataDir runs `atoll debug verify` on the data directory. The process must not be running.
func (p *Process) VerifyDataDir() VerifyReport {
	p.T.Helper()
	stdout, stderr, err := p.CLI("debug", "verify", "--data-dir", p.Dir, "--output", "json")
	var v VerifyReport
	if e := json.Unmarshal([]byte(stdout), &v); e != nil {
		p.T.Fatalf("debug verify: %v, %v\n%s%s", err, e, stdout, stderr)
	}
	if (err != nil) != (len(v.Findings) > 0) {
		p.T.Fatalf("debug verify ends with %v and prints\n%s%s", err, stdout, stderr)
	}
	return v
}

// Save runs BGSAVE on a node, waits for it, and returns the save's directory.
func Save(t *testing.T, p *Process) string {
	t.Helper()
	_, err := p.Do(t.Context(), p.AdminToken(), "BGSAVE")
	Must(t, err)
	p.RetryUntil("saved", func(ctx context.Context) error {
		text, err := p.Do(ctx, p.AdminToken(), "INFO", "persistence")
		if info := fmt.Sprint(text); err == nil && (!strings.Contains(info, "rdb_bgsave_in_progress:0") || !strings.Contains(info, "rdb_last_bgsave_status:ok")) {
			err = errors.New(info)
		}
		return err
	})
	at, err := p.Do(t.Context(), p.AdminToken(), "LASTSAVE")
	Must(t, err)
	if made, ok := at.(int64); !ok || time.Since(time.Unix(made, 0)) > time.Minute {
		t.Errorf("the last save was at %v", at)
	}
	dirs, err := filepath.Glob(filepath.Join(p.Dir, "data", "saves", "*"))
	Must(t, err)
	if len(dirs) == 0 {
		t.Fatal("there is no save")
	}
	return dirs[len(dirs)-1]
}
