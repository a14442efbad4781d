package console

import (
	"net/http"
	"slices"
	"strings"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// Route is a page that needs a signed-in user.
type Route struct {
	Path      string // A pattern of http.ServeMux, in which {name} is a namespace's name.
	Operation string // The id of the API operation that the user must be allowed to call.
	Posts     bool   // The page has a form that is posted to the same path.

	tab  string // The navigation item to which the page belongs.
	show func(*request) error
	// accept takes the place of show for a page with a form. After a POST it is called even if the request has failed
	// already, so that the user's input is not lost.
	accept func(_ *request, failure error) error
}

// Routes returns all pages that need a signed-in user.
func Routes() []Route {
	page := func(path, operation, tab string, show func(*request) error) Route {
		return Route{Path: path, Operation: operation, tab: tab, show: show}
	}
	change := func(path, operation, tab string, form func(*request) *form) Route {
		return Route{Path: path, Operation: operation, Posts: true, tab: tab, accept: func(r *request, failure error) error { return form(r).serve(r, failure) }}
	}
	const one = "/namespaces/{name}"
	return []Route{
		page("/{$}", "list-problems", "overview", overview),
		page("/data-nodes/{id}", "get-node", "overview", showNode),
		page("/history", "get-cluster-history", "cluster-activity", showClusterActivity),
		page("/namespaces", "list-namespaces", "namespaces", listNamespaces),
		change("/new-namespace", "create-namespace", "namespaces", createNamespace),
		change("/deleted-namespaces/{id}/undelete", "undelete-namespace", "namespaces", undeleteNamespace),

		page(one, "get-history", "activity", showActivity),
		page(one+"/connect", "get-namespace", "connect", showConnect),
		page(one+"/slowlog", "get-slowlog", "slowlog", showSlowLog),
		page(one+"/slowlog/arguments", "get-slowlog-arguments", "slowlog", showSlowLogArguments),
		page(one+"/keys", "list-keys", "keys", listKeys),
		page(one+"/keys/value", "get-key", "keys", showKey),
		// These forms run commands. Even a read-only token may call run-command, so they ask for an operation that only writers may call.
		change(one+"/keys/value/edit", "delete-keys", "keys", editKey),
		change(one+"/keys/value/expire", "delete-keys", "keys", expireKey),
		change(one+"/keys/value/delete", "delete-keys", "keys", deleteKey),
		page(one+"/keys/largest", "list-largest-keys", "keys", listLargestKeys),
		page(one+"/keys/hot", "list-hot-keys", "keys", listHotKeys),
		page(one+"/keys/count", "count-keys", "keys", countKeys),
		change(one+"/keys/delete", "delete-keys", "keys", deleteKeys),
		page(one+"/indexes", "run-command", "indexes", listIndexes),
		{Path: one + "/indexes/query", Operation: "run-command", Posts: true, tab: "indexes", accept: showIndex},
		{Path: one + "/prompt", Operation: "run-command", Posts: true, tab: "prompt", accept: showPrompt},

		page(one+"/tokens", "list-tokens", "tokens", listTokens),
		change(one+"/tokens/new", "create-token", "tokens", createToken),
		change(one+"/tokens/{id}/edit", "update-token", "tokens", editToken),
		change(one+"/tokens/{id}/rotate", "rotate-token", "tokens", rotateToken),
		change(one+"/tokens/{id}/revoke", "revoke-token", "tokens", revokeToken),
		page(one+"/audit", "list-namespace-audit", "namespace-audit", listAudit),

		page(one+"/recovery", "list-flushes", "recovery", showRecovery),
		change(one+"/restore", "restore-namespace", "recovery", restoreNamespace),
		change(one+"/restores/{id}/stop", "stop-namespace-restore", "recovery", stopRestore),
		change(one+"/flushes/{id}/undo", "unflush-namespace", "recovery", undoFlush),

		page(one+"/settings", "list-groups", "settings", showSettings),
		change(one+"/limits", "update-namespace", "settings", changeLimits),
		change(one+"/edit", "update-namespace", "settings", changeSettings),
		change(one+"/suspend", "update-namespace", "settings", suspendNamespace),
		change(one+"/resume", "update-namespace", "settings", resumeNamespace),
		change(one+"/move", "move-namespace", "settings", moveNamespace),
		change(one+"/move/cancel", "cancel-move", "settings", cancelMove),
		change(one+"/split", "reshard-namespace", "settings", splitNamespace),
		change(one+"/delete", "delete-namespace", "settings", deleteNamespace),

		change("/balance", "balance-cluster", "overview", balanceCluster),
		change("/groups/{id}/drain", "drain-group", "overview", evacuateGroup),
		change("/groups/{id}/drain/undo", "update-group", "overview", undoEvacuation),
		change("/groups/{id}/promote", "promote", "overview", changePrimary),
		change("/data-nodes/{id}/drain", "update-node", "overview", drainNode),
		change("/data-nodes/{id}/drain/undo", "update-node", "overview", undoNodeDrain),

		page("/backups", "list-backups", "backups", listBackups),
		change("/backups/schedule", "schedule-backups", "backups", scheduleBackups),
		change("/backups/run", "run-backup", "backups", runBackup),
		change("/backups/{id}/verify", "verify-backup", "backups", verifyBackup),
		page("/audit", "list-audit", "audit", listAudit),
		page("/access", "list-sign-in-rules", "access", showAccess),
		change("/access/{id}/revoke", "revoke-person", "access", revokePerson),
		page("/account", "get-caller", "account", showAccount),
		page("/reference", "get-caller", "reference", showReference),
	}
}

func (c *Console) registerRoutes() {
	handle := func(pattern string, serve func(*request)) {
		c.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { serve(c.newRequest(w, r)) })
	}
	c.mux.HandleFunc("GET /static/{file}", c.serveStatic)
	handle("GET /sign-in", showSignIn)
	handle("POST /sign-in", signIn)
	handle("GET /sign-in/provider", beginProviderSignIn)
	handle("GET "+adminapi.SignInCallbackPath, finishProviderSignIn)
	handle("GET "+adminapi.SignInCallbackPath+"/{issuer}", finishProviderSignIn)
	handle("POST "+adminapi.ConsoleLinksPath, createLink)
	handle("POST /sign-out", signOut)
	for _, route := range Routes() {
		handle("GET "+route.Path, route.serve)
		if route.Posts {
			handle("POST "+route.Path, route.serve)
		}
	}
}

// serve shows a page or handles its form.
func (route Route) serve(r *request) {
	r.Tab = route.tab
	err := r.authorize(route.Operation)
	switch {
	case route.accept != nil && (err == nil || r.Method == http.MethodPost):
		failure := err
		if err = r.parseForm(); err == nil {
			err = route.accept(r, failure)
		}
	case statusOf(err) == http.StatusForbidden && r.URL.Path == "/" && r.Caller != nil:
		if r.Caller.Person != nil {
			r.redirect(r.console.url("account"))
		} else { // A tenant's home is its namespace.
			r.redirect(r.console.url("namespaces", r.Caller.Token.Namespace))
		}
		return
	case err == nil:
		err = route.show(r)
	}
	if err != nil {
		r.showErrorPage(err)
	}
}

// apiSegments returns the first segments of the API's paths.
func apiSegments() []string {
	return []string{"v1", "healthz", "readyz", "openapi.json", "openapi.yaml", "openapi-3.0.json", "openapi-3.0.yaml"}
}

func isAPIPath(path string) bool { return slices.Contains(apiSegments(), firstSegment(path)) }

// reservedSegments returns the first segments of all paths. A base path can't begin with one of them, or it would be
// unclear whether a proxy has removed it from a request.
func reservedSegments() []string {
	segments := append(apiSegments(), "static", "sign-in", "sign-out")
	for _, route := range Routes() {
		segments = append(segments, firstSegment(route.Path))
	}
	return segments
}

func firstSegment(path string) string {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	return first
}
