// Package access groups credentials and permissions: the rules of tokens, the command line's own tokens, people who sign in,
// and the handling of secrets.
package access
