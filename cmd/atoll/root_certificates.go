package main

// Embed Mozilla's root certificates, so that s3:// and rediss:// work on a system without CA certificates, such as the
// container image. The system's certificates take precedence.
import _ "golang.org/x/crypto/x509roots/fallback"
