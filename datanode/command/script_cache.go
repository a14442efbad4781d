package command

import "github.com/atolldb/atoll/datanode/command/internal/scriptcache"

// scriptCaches returns the namespace's caches of compiled code.
func (st *namespaceState) scriptCaches() scriptcache.Caches {
	return scriptcache.Caches{&st.scripts, &st.libraries}
}

// newScriptPool returns the pool of the script caches of the executor's namespaces.
func newScriptPool(e *Executor) scriptcache.Pool {
	return scriptcache.Pool{Budget: e.budget, Bytes: &e.stats.scripts, Namespaces: func(yield func(scriptcache.Caches) bool) {
		e.stats.namespaceStates(func(st *namespaceState) bool { return yield(st.scriptCaches()) })
	}}
}
