// Package script runs Lua scripts and functions as Redis does. It provides the "redis" table, the conversion between
// Lua values and RESP, the error messages, and the script cache. Package lua implements the language itself. Scripts
// reach the server only through the Host interface. Package command implements Host, and runs a script's commands with
// the permissions of the calling client.
package script
