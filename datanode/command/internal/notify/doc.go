// Package notify groups the ways in which one client's command reaches other clients: Pub/Sub, invalidations for client-side
// caching, and the wake-up of blocked clients.
package notify
