// Package forwarding groups the ways in which a client's commands reach a primary on another node: a replica forwards single
// writes, and a node of another group hands off the whole session.
package forwarding
