//go:build !linux

package loadgen

import (
	"context"
	"errors"
)

func (l *Load) run(context.Context) (*Result, error) {
	return nil, errors.New("the load generator runs only on Linux: it needs epoll")
}
