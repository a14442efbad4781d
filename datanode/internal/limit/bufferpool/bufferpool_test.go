package bufferpool

import (
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestSizeClasses(t *testing.T) {
	before, last := 0, -1
	for size := smallBytes + 1; size < sizetest.Pick(t, 2<<20, 64<<20); size += size/53 + 1 {
		rounded, class := sizeClass(size)
		if rounded < size || rounded > size+size/8+1 {
			t.Errorf("%d bytes become %d", size, rounded)
		}
		if again, same := sizeClass(rounded); again != rounded || same != class {
			t.Errorf("a buffer of %d bytes is of class %d, and goes back as %d of class %d", rounded, class, again, same)
		}
		if (rounded == before) != (class == last) {
			t.Errorf("classes %d and %d have %d and %d bytes", last, class, before, rounded)
		}
		before, last = rounded, class
		if b := Get(size); len(b) != size || cap(b) != rounded {
			t.Errorf("a buffer of %d bytes has %d of %d", size, len(b), cap(b))
		} else {
			Put(b)
		}
	}
}
