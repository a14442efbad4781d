// Package wire has the helpers with which commands read their arguments and write their replies.
package wire
