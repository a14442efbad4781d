package ctl

import (
	"strings"
	"testing"
)

func TestBenchRefusesCredentialsInAddresses(t *testing.T) {
	for _, address := range []string{"redis://u:hunter2@host:1", "u:/hunter2@host:1", "redis://host:1?password=hunter2"} {
		for _, f := range []benchFlags{{a: address}, {a: "/run/atoll@1/socket", b: address}} {
			err := f.check()
			if err == nil || !strings.Contains(err.Error(), "not a URL") || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("--a %q --b %q: %v", f.a, f.b, err)
			}
		}
	}
}
