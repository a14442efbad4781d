// Package security tests certificates, the admission of nodes, listeners, revoked access, and that secrets stay secret.
package security
