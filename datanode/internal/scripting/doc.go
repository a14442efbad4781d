// Package scripting groups the copying of Lua code: cached scripts to other nodes, and function libraries to and from other
// servers. Package script runs the code.
package scripting
