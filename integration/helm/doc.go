// Package helm tests the chart in deploy/helm without Kubernetes. It is a module of its own, so that Kubernetes'
// packages stay out of the product's go.mod.
//
// Without flags, the tests render the chart with Helm, decode the output into Kubernetes' types, and follow the
// references between the objects. With -pods, they also run the rendered pods as Docker containers, which needs Linux
// and root. Pass -count=1, because Go's test cache doesn't notice changes outside this module.
package helm
