// Package tenant is a data node's local copy of the cluster's metadata: namespaces, tokens, nodes and groups. A View is
// that metadata at one revision, Views stores it on disk, Watcher keeps it up to date from the metadata nodes, and a
// Grant says what an authenticated session may do. See DESIGN.md.
package tenant
