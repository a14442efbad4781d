// Package handler groups the logic of the commands on sessions and on the server, and of search, with one package for each
// subject. The commands on data are in package family.
package handler
