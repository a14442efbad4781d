package admin

import (
	"strings"

	"github.com/danielgtaylor/huma/v2"
)

// introduction opens the OpenAPI description. It is Markdown.
const introduction = "The admin API manages an Atoll cluster: its namespaces (tenants), their tokens and limits, its nodes and its backups. " +
	"Every metadata node serves it.\n\n" +
	"**Authentication.** Send `Authorization: Bearer TOKEN` with a token of the default namespace that has the role viewer, " +
	"operator or admin. A new cluster writes its first admin token to the file `admin-token` in its data directory. " +
	"A tenant's token, with the role read-only or read-write, may read its own namespace and work with its keys. " +
	"With the role owner, it may also manage that namespace's tokens, undo its flushes and restore it. " +
	"If sign-in is on, the bearer token may also be a JWT of the identity provider, or the session that `finish-sign-in` returns; the sign-in rules then give the roles. " +
	"Each metadata node accepts 50 requests a second from a tenant, in bursts of up to 200, and 16 at once, of which 8 may be for its data. " +
	"While 64 requests of tenants are in progress, each tenant gets only 2 at once.\n\n" +
	"**Consistency.** A successful reply to a change means that a majority of the metadata nodes has it, and that later reads see it. " +
	"With `wait=applied` the reply also waits for the live data nodes, and names those that lag.\n\n" +
	"**Retries.** A request that is repeated with the same `Idempotency-Key` takes effect once. " +
	"The operations `run-command` and `delete-keys` refuse that header, because a retry runs them again.\n\n" +
	"**Errors** are problem details (RFC 9457) whose `type` ends in a stable code. " +
	"Only the code `indeterminate` leaves open whether the change was made.\n\n" +
	"**Lists** come in pages: pass a page's `next` as `after` to get the following page."

// tags groups the operations in the OpenAPI document. An operation gets the first tag with a pathParts entry that
// occurs in its path.
var tags = []struct {
	name, description string
	pathParts         []string
}{
	{"Tokens", "Credentials of a namespace. A secret is shown once, and stored only as a hash.", []string{"/tokens", "/caller"}},
	{"Sign-in", "Signing in with an OpenID Connect provider, and the rules that give roles to its people and jobs.", []string{"/sign-in", "/people"}},
	{"Recovery", "Point-in-time restores, undoing a flush or a deletion, and the writes that a failover lost.",
		[]string{"/restore", "/flushes", "/unflush", "/deleted-namespaces", "/lost"}},
	{"Moves", "Moving a namespace to another group, and splitting it into shards.", []string{"/move", "/reshard", "/assign"}},
	{"Data", "A namespace's keys, commands and slow log.", []string{"/keys", "/commands", "/slowlog"}},
	{"Namespaces", "Tenants, with their limits, durability and usage.", []string{"/namespaces"}},
	{"Nodes", "Data nodes, metadata nodes, and the join tokens that admit them.", []string{"/nodes", "/metadata-nodes", "/invites"}},
	{"Groups", "Sets of data nodes that hold the same data: failover settings, changes of primary and evacuation.", []string{"/groups"}},
	{"Regions", "Standby regions: their lag, planned switches and promotions.", []string{"/regions"}},
	{"Backups", "Scheduled backups of the data, and backups of the metadata.", []string{"/backup"}},
	{"Events", "The audit log, and streams of changes as server-sent events.", []string{"/audit", "/events", "/watch"}},
	{"Cluster", "Cluster-wide settings, the certificate authority, health and problems.", []string{"/cluster", "/problems", "/healthz", "/readyz"}},
}

// addTags lists the tags in the description, and tags each operation that is registered afterwards.
func addTags(doc *huma.OpenAPI) {
	for _, t := range tags {
		doc.Tags = append(doc.Tags, &huma.Tag{Name: t.name, Description: t.description})
	}
	doc.OnAddOperation = append(doc.OnAddOperation, func(_ *huma.OpenAPI, op *huma.Operation) {
		for _, t := range tags {
			for _, part := range t.pathParts {
				if strings.Contains(op.Path, part) {
					op.Tags = []string{t.name}
					return
				}
			}
		}
	})
}
