package ctl

import (
	"net"
	"strings"
	"syscall"
	"testing"
)

func TestMissingPartNamesItsOwnFlag(t *testing.T) {
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	for part, want := range map[string]string{"api/nodes.json": "--admin-addr", "info.txt": "--resp-addr", "metrics.txt": ""} {
		_, advice, _ := strings.Cut(missingReason(part, refused), ": set ")
		if flag, _, _ := strings.Cut(advice, " "); flag != want {
			t.Errorf("the advice for %s names %q, want %q", part, flag, want)
		}
	}
}
