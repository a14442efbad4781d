//go:build !linux

package speed

import "testing"

func startFloor(t *testing.T) (addr string, stop func()) {
	t.Helper()
	t.Skip("the floor is measured on Linux")
	return "", nil
}

func startReadFloor(t *testing.T, _ []string) (addr string, stop func()) {
	t.Helper()
	return startFloor(t)
}

func evictFile(t *testing.T, _ string) {
	t.Helper()
	t.Skip("the page cache is controlled on Linux")
}
