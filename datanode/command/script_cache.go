package command

import (
	"github.com/atolldb/atoll/datanode/command/internal/searchcmd"
	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/script"
)

// compiledCode holds a namespace's caches of compiled code, with the account that they are charged to. It outlasts the
// namespaceState of an idle namespace.
type compiledCode struct {
	memory    *budget.Account // The namespace's only account.
	scripts   script.Cache
	libraries script.Cache        // The compiled function libraries.
	search    searchcmd.Namespace // The account evicts cursors too, so they must live as long as it does.
}

// isUnused reports whether the caches and the account are empty.
func (code *compiledCode) isUnused() bool {
	_, scriptBytes := code.scripts.Size()
	_, libraryBytes := code.libraries.Size()
	return scriptBytes+libraryBytes+code.memory.Used() == 0
}

// scriptCaches returns the namespace's caches of compiled code.
func (code *compiledCode) scriptCaches() [2]*script.Cache {
	return [2]*script.Cache{&code.scripts, &code.libraries}
}

// newCompiledCode returns empty caches with a new account.
func (e *Executor) newCompiledCode() *compiledCode {
	code := &compiledCode{memory: e.budget.NewAccount()}
	for _, cache := range code.scriptCaches() {
		cache.All = &e.stats.scripts
		cache.Memory = code.memory
	}
	code.search.Memory = code.memory
	code.memory.Retainers = []budget.Retainer{&code.scripts, &code.libraries, &code.search}
	return code
}
