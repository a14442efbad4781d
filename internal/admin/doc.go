// Package admin groups what the admin API, the command line and the console share, so that all three validate and describe a
// thing in the same way.
package admin
