// Package redisearch compares Atoll's search with the RediSearch module that ATOLL_REDISEARCH names. It has only tests.
package redisearch
