package arena

import (
	"bytes"
	"runtime"
	"testing"
)

const valueBytes = 100 << 10

// Large values stay intact until Reset, while another arena takes buffers from the pool and returns them.
func TestLargeValuesLastUntilReset(t *testing.T) {
	var a, other Arena
	for range 3 {
		var values [][]byte
		for i := range 2 * RetainMax / valueBytes {
			values = append(values, a.Copy(bytes.Repeat([]byte{byte(i + 1)}, valueBytes)))
			other.Copy(make([]byte, valueBytes))
			other.Reset()
		}
		for i, v := range values {
			if n := bytes.Count(v, []byte{byte(i + 1)}); n != valueBytes || cap(v) != valueBytes {
				t.Fatalf("value %d has %d of its bytes, and a capacity of %d", i, n, cap(v))
			}
		}
		a.Reset()
		a.Reset() // A buffer must not return to the pool twice.
	}
}

// An arena holds few of the large values that its caller has freed.
func TestFreedLargeValuesAreNotRetained(t *testing.T) {
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	var a Arena
	value, before := make([]byte, valueBytes), heap()
	for range 100 {
		a.FreeLast(a.Copy(value))
	}
	if held := heap() - before; held > 2*RetainMax {
		t.Errorf("the arena holds %d bytes", held)
	}
	a.Reset()
}
