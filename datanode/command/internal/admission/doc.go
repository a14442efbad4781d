// Package admission groups the reasons for which a command is refused or must wait: a token's rules, rate limits, a full
// cache, CLIENT PAUSE, and a long script.
package admission
