package recovery

import (
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/awstest"
)

func TestMain(m *testing.M) {
	awstest.ClearEnvironment()
	cluster.Main(m)
}
