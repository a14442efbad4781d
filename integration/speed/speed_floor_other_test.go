//go:build !linux

package speed

import "testing"

func startFloor(t *testing.T) (addr string, stop func()) {
	t.Helper()
	t.Skip("the floor is measured on Linux")
	return "", nil
}
