// Package console tests the web console against real processes. It has only tests.
//
// The browser_*_test.go files do each page's work in Debian's chromium-headless-shell, and check the effect through the
// admin API or a Redis client. The http_*_test.go files need no browser.
package console
