package main

// Mozilla's root certificates, for s3:// and rediss:// on a system that has none, such as the container image. A system's own take precedence.
import _ "golang.org/x/crypto/x509roots/fallback"
