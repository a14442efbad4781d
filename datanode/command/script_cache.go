package command

import (
	"github.com/atolldb/atoll/datanode/command/internal/handler/searchcmd"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/script"
)

// compiledCode holds a namespace's caches of compiled code, with the account that they are charged to. It outlasts the
// namespaceState of an idle namespace.
type compiledCode struct {
	namespace uint64
	memory    *budget.Account // The namespace's only account.
	scripts   script.Cache
	libraries script.Cache        // The compiled function libraries.
	search    searchcmd.Namespace // The account evicts cursors too, so they must live as long as it does.
}

// isUnused reports whether the caches and the account are empty, and there is no flush to remember.
func (code *compiledCode) isUnused() bool {
	_, scriptBytes := code.scripts.Size()
	_, libraryBytes := code.libraries.Size()
	return scriptBytes+libraryBytes+code.memory.Used() == 0 && code.scripts.State().Flushed == 0
}

// scriptCaches returns the namespace's caches of compiled code.
func (code *compiledCode) scriptCaches() [2]*script.Cache {
	return [2]*script.Cache{&code.scripts, &code.libraries}
}

// newCompiledCode returns empty caches with a new account.
func (e *Executor) newCompiledCode(namespace uint64) *compiledCode {
	code := &compiledCode{namespace: namespace, memory: e.budget.NewAccount()}
	for _, cache := range code.scriptCaches() {
		cache.All = &e.stats.scripts
		cache.Memory = code.memory
	}
	code.scripts.Clock = e.env.Clock
	code.search.Memory = code.memory
	code.memory.Retainers = []budget.Retainer{&code.scripts, &code.libraries, &code.search}
	return code
}

// nodeScripts gives package scriptsync the script caches of the namespaces in all stages.
type nodeScripts struct{ table *namespaceTable }

// Namespaces implements scriptsync.Caches.
func (n nodeScripts) Namespaces() (ids []uint64) {
	for _, code := range n.table.allCode() {
		if code.scripts.State().Created != 0 {
			ids = append(ids, code.namespace)
		}
	}
	return ids
}

// Find implements scriptsync.Caches. It leaves an idle namespace packed.
func (n nodeScripts) Find(namespace uint64) *script.Cache {
	n.table.mu.Lock()
	defer n.table.mu.Unlock()
	if st, ok := n.table.find(namespace); ok {
		return &st.scripts
	}
	if code := n.table.packedCode[namespace]; code != nil {
		return &code.scripts
	}
	return nil
}

// Open implements scriptsync.Caches.
func (n nodeScripts) Open(namespace uint64) (cache *script.Cache, release func()) {
	member := new(namespaceMember)
	return &member.pin(n.table, namespace).scripts, member.unpin
}

// TransferFailed implements scriptsync.Caches. It wakes the sessions that needed the transfer.
func (n nodeScripts) TransferFailed(namespace uint64) {
	st, ok := n.table.find(namespace)
	if !ok {
		return
	}
	affected := func(s *Session) bool {
		transfer := s.scripts.transfer.Load()
		return transfer != nil && transfer.Failed()
	}
	for _, s := range st.sessionsWhere(affected) {
		s.handoff.mustRelocate.Store(true)
		s.push.Notify()
	}
}
