// Decodes a YAML file strictly into the Prometheus Operator's own API types, and prints what
// Prometheus would take from it. An unknown or misspelled field is an error.
package main

import (
	"fmt"
	"os"

	v1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1alpha1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
)

func describe(decoder runtime.Decoder, path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	decoded, _, err := decoder.Decode(text, nil, nil)
	if err != nil {
		return err
	}
	switch object := decoded.(type) {
	case *v1alpha1.ScrapeConfig:
		for _, static := range object.Spec.StaticConfigs {
			fmt.Println("job", static.Labels["job"], "scrapes", static.Targets)
		}
	case *v1.PrometheusRule:
		for _, group := range object.Spec.Groups {
			for _, rule := range group.Rules {
				fmt.Println("alert", rule.Alert)
			}
		}
	default:
		return fmt.Errorf("unexpected object %T", decoded)
	}
	return nil
}

func main() {
	scheme := runtime.NewScheme()
	builder := runtime.NewSchemeBuilder(v1.AddToScheme, v1alpha1.AddToScheme)
	err := builder.AddToScheme(scheme)
	if err == nil {
		codecs := serializer.NewCodecFactory(scheme, serializer.EnableStrict)
		err = describe(codecs.UniversalDeserializer(), os.Args[1])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
