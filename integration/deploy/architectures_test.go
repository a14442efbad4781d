package deploy

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// program is a Linux binary of Atoll that runs on this machine, natively or under qemu-user.
type program struct {
	path string
	arch string
}

// emulator returns the program that runs binaries of arch on this machine. That is env if they need no emulation.
func emulator(t *testing.T, arch string) string {
	if arch == runtime.GOARCH {
		return "env"
	}
	qemu := map[string]string{"amd64": "qemu-x86_64", "arm64": "qemu-aarch64"}[arch]
	cluster.NeedProbe(t, "qemu-user", nil, qemu, "--version")
	return qemu
}

func newProgram(t *testing.T, binary, arch string) program {
	p := program{path: filepath.Join(t.TempDir(), "atoll"), arch: arch}
	script := fmt.Sprintf("#!/bin/sh\nexec %s '%s' \"$@\"\n", emulator(t, arch), binary)
	cluster.Must(t, os.WriteFile(p.path, []byte(script), 0o700))
	return p
}

// use makes the test's further nodes and commands run this program.
func (p program) use(t *testing.T) { t.Setenv("ATOLL_PROGRAM", p.path) }

// start starts a node with this program, and waits until it serves.
func (p program) start(t *testing.T, node *cluster.Process) *cluster.Process {
	t.Helper()
	p.use(t)
	node.Restart()
	node.RetryUntil("running on "+p.arch, hasInfo(node, "os:linux "+p.arch))
	return node
}

// startReplica adds a data node with this program to the group of server.
func (p program) startReplica(t *testing.T, server *cluster.Process) *cluster.Process {
	t.Helper()
	replica := cluster.NewProcess(t, "data", "--join", server.ClusterAddr)
	replica.HTTPAddr = server.HTTPAddr
	replica.TokenDir = server.TokenDir
	return p.start(t, replica)
}

// checkMainJob runs tenants, full syncs, a switchover, restarts, a backup and restores on arm64. Nodes on amd64 share the group, and
// each program opens what the other has stored.
func checkMainJob(t *testing.T, arm, amd program) {
	cluster.TolerateStalls(t)
	server := arm.start(t, cluster.NewProcess(t, "server"))
	server.UseLongLease()
	tokens := map[string]string{}
	for _, tenant := range tenants {
		tokens[tenant] = server.CreateNamespaceWith(adminapi.CreateNamespace{Name: tenant})
		server.RequireReplies(tokens[tenant], "DBSIZE", "0", "SET owner "+tenant, "OK")
	}
	vectors := newVectorIndex(t, server, tokens["shop"])
	vectors.add(server)

	checkNode := func(node *cluster.Process) {
		t.Helper()
		for _, tenant := range tenants {
			node.AwaitValue(tokens[tenant], "owner", tenant)
			if list := node.Reply(node.AdminToken(), "NAMESPACE GET *"); !strings.Contains(list, tenant) {
				t.Errorf("the node doesn't list %s: %s", tenant, list)
			}
		}
		cluster.WantRefused(t, node, "an unknown token", tokenOf("nobody"))
		vectors.check(node)
	}
	checkNode(server)
	amdReplica := amd.startReplica(t, server)
	checkNode(amdReplica)
	armReplica := arm.startReplica(t, server)
	checkNode(armReplica)
	server.RetryUntil("counting two full syncs", hasInfo(server, "sync_full:2"))

	// From here on, the index has codes that each architecture has computed.
	server.SwitchOverTo(server.AwaitNodeID(amdReplica))
	vectors.add(amdReplica)
	for _, node := range []*cluster.Process{server, amdReplica, armReplica} {
		checkNode(node)
	}
	server.SwitchOverTo(server.AwaitNodeID(server))

	backups := t.TempDir()
	server.CommandSucceeds("backup", "schedule", "--to", backups, "--every", "24h")
	server.CommandSucceeds("backup", "run")
	for _, p := range []program{arm, amd} {
		p.use(t)
		cluster.KillAndVerify(armReplica, amdReplica, server)
	}
	for _, p := range []program{arm, amd} {
		p.start(t, server)
		p.start(t, amdReplica)
		checkNode(server)
		checkNode(amdReplica)
		amdReplica.Stop()
		server.Stop()

		restored := p.start(t, cluster.NewProcess(t, "server", "--from", backups))
		checkNode(restored)
		restored.Stop()
	}
}

// checkVectorKernels runs the unit tests of vector search on arm64, where they compare the NEON kernels with the portable ones.
func checkVectorKernels(t *testing.T) {
	// The sizes of the quick tier are enough for an emulator.
	out := outputOf(t, "../..", "env", "-u", "ATOLL_LONG", "-u", "ATOLL_MEDIUM", "GOARCH=arm64", "CGO_ENABLED=0",
		"go", "test", "-count=1", "-vet=off", "-timeout=30m", "-exec", emulator(t, "arm64"), "./datanode/internal/search/vector/...")
	t.Log(out)
}

// hasInfo returns a check that a node's INFO has a line.
func hasInfo(node *cluster.Process, line string) func(context.Context) error {
	return func(context.Context) error {
		if info := node.Reply(node.AdminToken(), "INFO"); !strings.Contains(info, "\n"+line+"\r") {
			return fmt.Errorf("INFO lacks %s:\n%s", line, info)
		}
		return nil
	}
}
