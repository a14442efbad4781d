//go:build !linux

package speed

import "testing"

func onProcessor(t *testing.T, _ int, _ func()) {
	t.Helper()
	t.Skip("processes are kept on a processor on Linux only")
}
