package console

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestRoutesMatchAPI requests every route as every kind of user, for several namespaces, and compares the outcome with
// that of the route's operation in the API. The API is asked over HTTP, at the path that its OpenAPI description gives.
//
// A route could name the wrong operation, so the test also checks the calls that the console makes: the route's
// operation is among them, and the API refuses none of those of an allowed page.
func TestRoutesMatchAPI(t *testing.T) {
	// These routes never call their operation here, and call the given one instead.
	callsInstead := map[string]string{
		"/namespaces/{name}/settings":           "get-cluster",             // It shows the namespace's group, which tenants may not see.
		"/namespaces/{name}/flushes/{id}/undo":  "list-flushes",            // Without a data node there is no flush to undo,
		"/namespaces/{name}/restores/{id}/stop": "list-namespace-restores", // and no restore to stop.

		"/namespaces/{name}/keys/value/edit":   "run-command", // The forms for one key are only for tokens that may write.
		"/namespaces/{name}/keys/value/expire": "run-command",
		"/namespaces/{name}/keys/value/delete": "run-command",
	}
	for _, route := range sizetest.Sample(t, 3, Routes()) {
		t.Run(route.Path, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				c := newComparison(t, route)
				// Allowed changes come last, because they may delete or suspend what the other requests need.
				var changes []func()
				for _, u := range c.users {
					changes = append(changes, c.compare(u)...)
				}
				for _, change := range changes {
					change()
				}
				want, ok := callsInstead[route.Path]
				if !ok {
					want = route.Operation
				}
				if !c.called[want] {
					t.Errorf("the route never calls %s, only %v; if its form needs other values, add them to formValues", want, c.called)
				}
			})
		})
	}
}

// user is a token with a session. Both are missing for a visitor who has not signed in.
type user struct {
	*webtest.Client
	name, token string
	tenant      string // The namespace to which the token is confined.
}

// comparison checks one route, on a node of its own.
type comparison struct {
	*node
	route      Route
	users      []user // The admin is last.
	operations *http.ServeMux
	patterns   map[string]string // The API's method and path, by operation id.
	id         string            // The value of {id} in the route's path.
	private    []string          // What only the namespace "rival" and its operators may know.

	callsMu sync.Mutex
	called  map[string]bool // The operations that the console has called.
	refused []string        // Those that the API has refused since the last visit began.
	written []string        // Those other than GET since then.
}

func newComparison(t *testing.T, route Route) *comparison {
	c := &comparison{node: newNode(t), route: route, operations: http.NewServeMux(), patterns: map[string]string{}, called: map[string]bool{}, id: "1"}
	c.createNamespace("acme")
	rival, err := c.admin.CreateNamespace(t.Context(), adminapi.CreateNamespace{
		Name: "rival", Labels: map[string]string{"plan": "private-label"}, Token: &adminapi.CreateToken{Label: "private-token"},
	})
	c.must(err)
	c.private = []string{"private-label", "private-token", rival.Token.ID, rival.Token.Secret}
	_, err = c.admin.CreateGroup(t.Context(), adminapi.CreateGroup{})
	c.must(err)
	frozen := c.createNamespace("frozen").Token.Secret
	_, err = c.admin.UpdateNamespace(t.Context(), "frozen", adminapi.UpdateNamespace{Suspended: new(true)})
	c.must(err)
	switch {
	case strings.HasPrefix(route.Path, "/access/{id}"):
		c.id = "acme" // formValues confirms with this name.
	case strings.HasPrefix(route.Path, "/data-nodes/{id}/drain"):
		c.id = c.addPrimaryAndReplica()
	case strings.Contains(route.Path, "/tokens/{id}"):
		c.id = c.createToken("acme", "read-only").ID
	case strings.HasPrefix(route.Path, "/deleted-namespaces/{id}"):
		c.id = strconv.FormatUint(c.createNamespace("gone").Namespace.ID, 10)
		c.deleteNamespace("gone")
	}

	c.users = []user{{Client: c.visitor(), name: "no session"}, {c.signIn(frozen), "suspended tenant", frozen, "frozen"}}
	for _, namespace := range []string{"acme", raftfsm.DefaultNamespace} {
		for _, role := range []string{"read-only", "read-write"} {
			token := c.createToken(namespace, role).Secret
			c.users = append(c.users, user{c.signIn(token), role + " of " + namespace, token, namespace})
		}
	}
	c.users = append(c.users, c.people()...)
	narrowed, err := c.admin.CreateToken(c.Context(), "acme", adminapi.CreateToken{Rules: "-@dangerous ~cache:*"})
	c.must(err)
	c.users = append(c.users, user{c.signIn(narrowed.Token.Secret), "read-write of acme, with rules", narrowed.Token.Secret, "acme"})
	owner := c.createToken("acme", "owner").Secret
	c.users = append(c.users, user{c.signIn(owner), "owner of acme", owner, "acme"})
	for _, role := range []string{"viewer", "operator", "admin"} {
		token := c.createToken("default", role).Secret
		c.users = append(c.users, user{c.signIn(token), role, token, ""})
	}
	c.readOpenAPI()
	c.interceptAPI(c.recordCall)
	return c
}

// people returns a person who owns acme, and one who is also a viewer of the cluster.
func (c *comparison) people() (users []user) {
	provider := c.startProvider("")
	c.setTeam("acme", "shop")
	c.setRule("shop", "owner", "shop")
	c.setRule("staff", "viewer", "")
	for email, tenant := range map[string]string{oidctest.Busy: "acme", oidctest.Bob: ""} {
		b := c.visitor()
		returnFromProvider(b, provider, "", email).WantRedirect("/")
		users = append(users, user{b, email, provider.IDToken(email), tenant})
	}
	return users
}

func (c *comparison) readOpenAPI() {
	var doc struct {
		Paths map[string]map[string]struct{ OperationID string }
	}
	c.must(json.Unmarshal([]byte(c.visitor().Get("/openapi.json").Body), &doc))
	for path, item := range doc.Paths {
		for method, op := range item {
			c.patterns[op.OperationID] = strings.ToUpper(method) + " " + path
			c.operations.HandleFunc(c.patterns[op.OperationID], func(http.ResponseWriter, *http.Request) { c.called[op.OperationID] = true })
		}
	}
	if c.patterns[c.route.Operation] == "" {
		c.Fatalf("the API has no operation %q", c.route.Operation)
	}
}

// recordCall passes one of the console's calls on to the API.
func (c *comparison) recordCall(w http.ResponseWriter, r *http.Request) {
	c.api.ServeHTTP(w, r)
	c.callsMu.Lock()
	defer c.callsMu.Unlock()
	c.operations.ServeHTTP(httptest.NewRecorder(), r)
	if status := w.(*bufferedResponse).status; isRefusal(status) {
		c.refused = append(c.refused, r.URL.Path)
	}
	if r.Method != http.MethodGet {
		c.written = append(c.written, r.URL.Path)
	}
}

func isRefusal(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

// apiStatus calls the route's operation directly. An unknown parameter keeps a change from being made: the API rejects
// it after it has checked the role.
func (c *comparison) apiStatus(u user, namespace string) int {
	method, path, _ := strings.Cut(c.patterns[c.route.Operation], " ")
	if strings.HasPrefix(path, "/v1/namespaces/") {
		path = strings.Replace(path, "{name}", namespace, 1)
	}
	path = regexp.MustCompile(`{\w+}`).ReplaceAllString(path, c.id)
	if method != http.MethodGet {
		path += "?unknown=1"
	}
	r, w := httptest.NewRequest(method, "http://localhost"+path, nil), httptest.NewRecorder()
	if u.token != "" {
		r.Header.Set("Authorization", "Bearer "+u.token)
	}
	c.api.ServeHTTP(w, r)
	if w.Code == http.StatusTooManyRequests || method != http.MethodGet && w.Code < http.StatusBadRequest {
		c.Fatalf("%s %s as %s: status %d: %s", method, path, u.name, w.Code, w.Body)
	}
	return w.Code
}

// formValues returns the route's form as an admin would fill it in.
func (c *comparison) formValues(path, namespace string) url.Values {
	_, values := c.users[len(c.users)-1].Get(path).Form()
	for name, value := range map[string]string{"confirm": namespace, "name": "new", "at": "1 minute ago", "command": "SET k v", "ttl": "1h", "place": "/backups"} {
		if values.Get(name) == "" {
			values.Set(name, value)
		}
	}
	return values
}

// compare makes one user's requests, except for the allowed POSTs, which it returns.
func (c *comparison) compare(u user) (changes []func()) {
	namespaces := []string{"acme", "rival", "nobody", "default", "frozen"}
	if !strings.Contains(c.route.Path, "{name}") {
		namespaces = namespaces[:1]
	}
	refusals := map[string]string{} // The pages of each namespace, with a placeholder for its name.
	for _, namespace := range namespaces {
		path := strings.NewReplacer("{name}", namespace, "{id}", c.id, "{$}", "").Replace(c.route.Path) + "?key=k&prefix=k"
		status := c.apiStatus(u, namespace)
		pages := []*webtest.Page{c.visit(u, status, path, nil)}
		if c.route.Posts {
			values := c.formValues(path, namespace)
			if isRefusal(status) {
				pages = append(pages, c.visit(u, status, path, values))
			} else {
				changes = append(changes, func() { c.visit(u, status, path, values) })
			}
		}
		for _, p := range pages {
			// The form's values come from the request. All other values are checked against c.private.
			refusals[namespace] += regexp.MustCompile(`(?s)<div class="fields">.*</div>|value="[^"]*"`).ReplaceAllString(strings.ReplaceAll(p.Body, namespace, "NAME"), "")
		}
	}
	if (u.tenant != "" || u.token == "") && refusals["rival"] != refusals["nobody"] {
		c.Errorf("%s can tell that a namespace exists:\n%s\n%s", u.name, refusals["rival"], refusals["nobody"])
	}
	return changes
}

// visit requests a page, or posts values to it, and compares the response with the status of the API.
func (c *comparison) visit(u user, apiStatus int, path string, values url.Values) (p *webtest.Page) {
	what, request := "GET "+path+" as "+u.name, func() { p = u.Get(path) }
	if values != nil {
		what, request = "POST "+path+" as "+u.name, func() { p = u.Post(path, values) }
	}
	c.refused, c.written = nil, nil
	if isRefusal(apiStatus) {
		c.unchanged(what, request)
	} else {
		request()
	}
	status, location := p.Status, p.Header.Get("Location")
	switch {
	case strings.HasPrefix(location, "/sign-in"):
		status = http.StatusUnauthorized
	case c.route.Path == "/{$}" && (location == "/namespaces/"+u.tenant || location == "/account"):
		status = http.StatusForbidden
	case u.name == "admin" && strings.HasPrefix(path, "/namespaces/default/") && c.refused != nil:
		// Whatever the role, the API refuses to delete or move this namespace. It says so only to a complete request.
		apiStatus, c.written = http.StatusForbidden, nil
	}
	switch {
	case isRefusal(status) != isRefusal(apiStatus) || isRefusal(status) && status != apiStatus:
		c.Errorf("%s: the console answers %d, and the API %d", what, status, apiStatus)
	case status == http.StatusInternalServerError || status == http.StatusTooManyRequests:
		c.Errorf("%s: status %d: %s\n%s", what, status, p.Body, c.logged())
	case isRefusal(status) && c.written != nil:
		c.Errorf("%s is refused, but has called %v", what, c.written)
	case !isRefusal(status) && c.refused != nil:
		c.Errorf("%s is allowed, but the API has refused its calls of %v", what, c.refused)
	}
	if u.tenant != "" || u.token == "" {
		for _, text := range append(slices.Clone(c.private), "rival") {
			if strings.Contains(p.Body, text) && !strings.Contains(path+values.Encode(), text) {
				c.Errorf("%s shows %q", what, text)
			}
		}
	}
	return p
}
