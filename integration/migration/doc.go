// Package migration tests imports and exports: from and to Redis, Kvrocks, files and other Atoll clusters.
package migration
