package chart_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	strictjson "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"github.com/streamhouse/streamhouse/integration/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	chartDir  = "../../deploy/chart"
	namespace = "logs"
)

// customResource is a Kubernetes custom resource, for which k8s.io/api has no type.
type customResource struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`

	Spec json.RawMessage `json:"spec"`
}

// release holds the objects that Helm rendered.
type release []metav1.Object

// helm runs helm without a cluster.
func helm(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), harness.ToolPath(t, "helm"), args...)
	cmd.Env, cmd.Stderr = []string{"HOME=" + t.TempDir()}, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("helm %v: %w\n%s%s", args, err, out, &stderr)
	}
	return string(out), nil
}

// render renders the chart and decodes the objects as strictly as the API server does. An unknown, duplicate or wrongly
// capitalized field fails the test.
func render(t *testing.T, chart, values string, sets ...string) release {
	t.Helper()
	args := []string{"template", "streamhouse", chart, "--namespace", namespace, "--values", "testdata/" + values + ".yaml"}
	for _, set := range sets {
		args = append(args, "--set", set)
	}
	out, err := helm(t, args...)
	require.NoError(t, err)
	var r release
	for doc := range strings.SplitSeq(out, "\n---\n") {
		data, err := yaml.YAMLToJSONStrict([]byte(doc))
		require.NoError(t, err, doc)
		var kind metav1.TypeMeta
		require.NoError(t, json.Unmarshal(data, &kind))
		object := map[string]metav1.Object{
			"v1 ConfigMap":                            &corev1.ConfigMap{},
			"v1 Service":                              &corev1.Service{},
			"v1 ServiceAccount":                       &corev1.ServiceAccount{},
			"apps/v1 StatefulSet":                     &appsv1.StatefulSet{},
			"batch/v1 Job":                            &batchv1.Job{},
			"policy/v1 PodDisruptionBudget":           &policyv1.PodDisruptionBudget{},
			"networking.k8s.io/v1 NetworkPolicy":      &networkingv1.NetworkPolicy{},
			"networking.k8s.io/v1 Ingress":            &networkingv1.Ingress{},
			"cert-manager.io/v1 Certificate":          &customResource{},
			"monitoring.coreos.com/v1 ServiceMonitor": &customResource{},
			"monitoring.coreos.com/v1 PrometheusRule": &customResource{},
		}[kind.APIVersion+" "+kind.Kind]
		require.NotNil(t, object, doc)
		strictErrs, err := strictjson.UnmarshalStrict(data, object)
		require.NoError(t, err, doc)
		require.Empty(t, strictErrs, doc)
		require.Equal(t, namespace, object.GetNamespace(), doc)
		r = append(r, object)
	}
	return r
}

// find returns the object with the given type and name, or fails the test.
func find[T metav1.Object](t *testing.T, r release, name string) (found T) {
	t.Helper()
	for _, o := range r {
		if typed, ok := o.(T); ok && o.GetName() == name {
			return typed
		}
	}
	t.Fatalf("the release has no %T named %s", found, name)
	return found
}

func (r release) statefulSet(t *testing.T) *appsv1.StatefulSet {
	t.Helper()
	return find[*appsv1.StatefulSet](t, r, "streamhouse")
}

func (r release) hook(t *testing.T) *batchv1.Job {
	t.Helper()
	return find[*batchv1.Job](t, r, "streamhouse-scale-down")
}

// spec decodes the spec of a custom resource.
func (r release) spec(t *testing.T, kind, name string, into any) {
	t.Helper()
	for _, o := range r {
		if c, ok := o.(*customResource); ok && c.Kind == kind && c.Name == name {
			require.NoError(t, json.Unmarshal(c.Spec, into))
			return
		}
	}
	t.Fatalf("the release has no %s named %s", kind, name)
}

var envReference = regexp.MustCompile(`\$\(\w+\)`)

// environ resolves a container's environment variables for the named pod, on a host without a zone label.
func environ(t *testing.T, c *corev1.Container, pod string) []string {
	t.Helper()
	fields := map[string]string{"metadata.name": pod, "metadata.labels['topology.kubernetes.io/zone']": ""}
	resolved := make(map[string]string)
	var env []string
	for _, e := range c.Env {
		value := envReference.ReplaceAllStringFunc(e.Value, func(ref string) string {
			require.Contains(t, resolved, ref)
			return resolved[ref]
		})
		if e.ValueFrom != nil {
			require.Contains(t, fields, e.ValueFrom.FieldRef.FieldPath)
			value = fields[e.ValueFrom.FieldRef.FieldPath]
		}
		resolved["$("+e.Name+")"] = value
		env = append(env, e.Name+"="+value)
	}
	return env
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(data)
}
