// Package clients tests Atoll with real client libraries and with programs that are built on them, also through
// Sentinel. A test skips if its library is missing, unless ATOLL_REQUIRE names the library.
package clients
