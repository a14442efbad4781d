//go:build !simulation

package simtest

import (
	"errors"
	"time"
)

const builtForSimulation = false

var errPlainBuild = errors.New("the test was built without the tag " + BuildTag)

func treatMutexWaitsAsIdle() error { return errPlainBuild }

func postponeTimers(time.Time) error { return errPlainBuild }
