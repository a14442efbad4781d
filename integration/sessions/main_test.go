package sessions

import (
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }
