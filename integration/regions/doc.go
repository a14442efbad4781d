// Package regions tests clusters with a standby region: its lag, switches, promotions and the way back.
package regions
