// Package failover tests how nodes form a cluster, replicate, and replace a primary or a metadata leader.
package failover
