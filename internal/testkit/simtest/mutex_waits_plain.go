//go:build !simulation

package simtest

import "errors"

const builtForSimulation = false

func treatMutexWaitsAsIdle() error {
	return errors.New("the test was built without the tag " + BuildTag)
}
