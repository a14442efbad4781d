// Package tenancy groups the queries about namespaces: the search by name and label, past names, and a tenant's part of the
// audit log.
package tenancy
