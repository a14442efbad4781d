package command_test

import (
	"testing"

	"github.com/atolldb/atoll/internal/testkit/maintest"
)

func TestMain(m *testing.M) { maintest.Run(m) }
