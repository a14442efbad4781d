package index

import (
	"testing"

	"github.com/atolldb/atoll/internal/maintest"
)

func TestMain(m *testing.M) { maintest.Run(m) }
