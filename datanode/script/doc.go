// Package script runs Lua scripts and functions as Redis does. It provides the "redis" table, the conversion between
// Lua values and RESP, the error messages, and the script cache. Package lua implements the language itself. The server
// is behind the Host interface, through which package command runs a script's commands with its client's permissions.
package script
