// Package clitoken recognizes the tokens that the command line creates for its own use: the temporary tokens of single commands, and
// the watch tokens by which a cluster knows of its live exports.
package clitoken
