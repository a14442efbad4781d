package cluster

import (
	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// UseProvider starts an identity provider, and adds the flags for it to a process that has not started yet.
func (p *Process) UseProvider() *oidctest.Provider {
	provider := oidctest.Start(p.T, "http://"+p.HTTPAddr+adminapi.SignInCallbackPath)
	p.Args = append(p.Args, provider.Flags()...)
	return provider
}
