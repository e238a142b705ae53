package chart_test

import (
	"crypto/x509"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"

	"github.com/streamhouse/streamhouse/node/config"
)

// nodeConfig returns the configuration that the first node loads from its environment.
func nodeConfig(t *testing.T, r release) config.Config {
	t.Helper()
	cfg, err := config.Load(config.Sources{Environ: environ(t, &r.statefulSet(t).Spec.Template.Spec.Containers[0], "streamhouse-0")})
	require.NoError(t, err)
	return cfg
}

func TestValueSets(t *testing.T) {
	for values, want := range map[string]struct{ objects, bootstrapExpect int }{"secrets": {8, 3}, "single": {7, 1}, "everything": {18, 3}} {
		t.Run(values, func(t *testing.T) {
			_, err := helm(t, "lint", "--strict", chartDir, "--values", "testdata/"+values+".yaml")
			require.NoError(t, err)
			r := render(t, chartDir, values)
			require.Len(t, r, want.objects)
			require.Equal(t, want.bootstrapExpect, nodeConfig(t, r).BootstrapExpect)
			require.Equal(t, r, render(t, chartDir, values), "rendering must be deterministic")
		})
	}
}

func TestValuesConfigureNode(t *testing.T) {
	r := render(t, chartDir, "everything")
	cfg := nodeConfig(t, r)
	require.EqualValues(t, 1<<30, cfg.CacheBytes)
	require.Zero(t, cfg.KafkaPartitions)
	require.Len(t, cfg.KafkaAddr, 1)
	require.True(t, cfg.HTTPAPI)
	require.Equal(t, "a", cfg.Zone)
	require.Equal(t, "streamhouse-0.streamhouse-nodes.logs.svc.example.test", cfg.AdvertiseAddr)
	env := environ(t, &r.statefulSet(t).Spec.Template.Spec.Containers[0], "")
	require.Contains(t, env, "GOGC=200")
	require.NotContains(t, fmt.Sprint(env), "GOMEMLIMIT", "a fixed limit would keep the node from following a resize")
}

func TestShardsGrowWithTheNodesByDefault(t *testing.T) {
	require.True(t, nodeConfig(t, render(t, chartDir, "secrets", "replicas=9")).AutoShards)
	fixed := nodeConfig(t, render(t, chartDir, "secrets", "settings.shards=12"))
	require.False(t, fixed.AutoShards)
	require.Equal(t, 12, fixed.Shards)
}

func TestValuesForGoogleAndAzure(t *testing.T) {
	r := render(t, chartDir, "secrets", "objectStore.url=gs://logs/prod", "objectStore.googleKeySecret=gcs")
	require.Equal(t, "gs://logs/prod", nodeConfig(t, r).ObjectStore)
	pod := r.statefulSet(t).Spec.Template.Spec
	require.Contains(t, environ(t, &pod.Containers[0], ""), "GOOGLE_APPLICATION_CREDENTIALS=/etc/streamhouse/google/key.json")
	require.Contains(t, pod.Containers[0].VolumeMounts, corev1.VolumeMount{Name: "google", MountPath: "/etc/streamhouse/google", ReadOnly: true})
	require.Equal(t, "gcs", pod.Volumes[len(pod.Volumes)-1].Secret.SecretName)

	r = render(t, chartDir, "secrets", "objectStore.url=azblob://logs/prod?account=acme", "podLabels.team=logs")
	require.Equal(t, "azblob://logs/prod?account=acme", nodeConfig(t, r).ObjectStore)
	set := r.statefulSet(t)
	require.Equal(t, "logs", set.Spec.Template.Labels["team"])
	require.True(t, selects(set.Spec.Selector.MatchLabels, set.Spec.Template.Labels))
}

func TestMirrorSecretIsMounted(t *testing.T) {
	const dir = "/etc/streamhouse/mirror-secrets"
	pod := render(t, chartDir, "secrets", "mirrorSecret=sources").statefulSet(t).Spec.Template.Spec
	require.Contains(t, environ(t, &pod.Containers[0], ""), "STREAMHOUSE_MIRROR_SECRETS_DIR="+dir)
	require.Contains(t, pod.Containers[0].VolumeMounts, corev1.VolumeMount{Name: "mirror-secrets", MountPath: dir, ReadOnly: true})
	require.Equal(t, "sources", pod.Volumes[len(pod.Volumes)-1].Secret.SecretName)
}

func TestInvalidValuesAreRejected(t *testing.T) {
	for set, want := range map[string]string{
		"replicas=2":                             "/replicas",
		"replica=3":                              "'replica' not allowed",
		"objectStore.url=file:///data":           "/objectStore/url",
		"objectStore.url=":                       "set objectStore.url",
		"tls.nodeSecret=":                        "set tls.nodeSecret or",
		"tls.gossipSecret=":                      "set tls.gossipSecret",
		"admin.secret=":                          "set admin.secret",
		"admin.name=admin:password":              "/admin/name",
		"settings.data-dir=/tmp":                 "settings.data-dir is set by the chart",
		"monitoring.serviceMonitor.enabled=true": "set monitoring.serviceMonitor.secret or",
	} {
		_, err := helm(t, "template", chartDir, "--values", "testdata/secrets.yaml", "--set", set)
		require.ErrorContains(t, err, want)
	}
}

func TestHookChecksNodeConfiguration(t *testing.T) {
	r := render(t, chartDir, "everything", "objectStore.secret=s3", "tls.clientCASecret=clients", "admin.secret=admin")
	nodes, hook := r.statefulSet(t).Spec.Template.Spec, r.hook(t).Spec.Template.Spec
	node, check := &nodes.Containers[0], &hook.InitContainers[0]
	require.Equal(t, []string{"server", "--check"}, check.Args)
	require.Equal(t, environ(t, node, "streamhouse-0"), environ(t, check, "hook"))
	require.Equal(t, node.EnvFrom, check.EnvFrom)
	require.Equal(t, node.Image, check.Image)
	require.Equal(t, node.VolumeMounts, check.VolumeMounts)
	require.Subset(t, hook.Volumes, nodes.Volumes)
	require.Equal(t, nodes.ServiceAccountName, hook.ServiceAccountName)
}

func TestPodsAreRestricted(t *testing.T) {
	r := render(t, chartDir, "secrets")
	for _, pod := range []corev1.PodSpec{r.statefulSet(t).Spec.Template.Spec, r.hook(t).Spec.Template.Spec} {
		require.True(t, *pod.SecurityContext.RunAsNonRoot)
		require.Equal(t, corev1.SeccompProfileTypeRuntimeDefault, pod.SecurityContext.SeccompProfile.Type)
		require.False(t, *pod.AutomountServiceAccountToken)
		require.Equal(t, &corev1.SecurityContext{
			AllowPrivilegeEscalation: new(false), ReadOnlyRootFilesystem: new(true), Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
		}, pod.Containers[0].SecurityContext)
	}
}

func selects(selector, pod map[string]string) bool {
	return labels.SelectorFromSet(selector).Matches(labels.Set(pod))
}

// The hook's pod must not receive client traffic or count as a node.
func TestSelectorsMatchOnlyNodes(t *testing.T) {
	r := render(t, chartDir, "secrets")
	pod := r.statefulSet(t).Spec.Template
	for i, selector := range []map[string]string{
		r.statefulSet(t).Spec.Selector.MatchLabels,
		pod.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].LabelSelector.MatchLabels,
		pod.Spec.TopologySpreadConstraints[0].LabelSelector.MatchLabels,
		find[*corev1.Service](t, r, "streamhouse").Spec.Selector,
		find[*corev1.Service](t, r, "streamhouse-nodes").Spec.Selector,
		find[*policyv1.PodDisruptionBudget](t, r, "streamhouse").Spec.Selector.MatchLabels,
		find[*networkingv1.NetworkPolicy](t, r, "streamhouse").Spec.PodSelector.MatchLabels,
	} {
		require.True(t, selects(selector, pod.Labels), i)
		require.False(t, selects(selector, r.hook(t).Spec.Template.Labels), i)
	}
}

func TestNetworkPolicy(t *testing.T) {
	r := render(t, chartDir, "everything")
	// allowedPorts returns the ports that a peer may connect to. The peer is either a pod with podLabels in the
	// release's namespace, or any pod in a namespace with namespaceLabels.
	allowedPorts := func(podLabels, namespaceLabels map[string]string) (ports []int32) {
		for _, rule := range find[*networkingv1.NetworkPolicy](t, r, "streamhouse").Spec.Ingress {
			require.NotEmpty(t, rule.From, "a rule without peers would allow all traffic")
			for _, from := range rule.From {
				if from.PodSelector != nil && selects(from.PodSelector.MatchLabels, podLabels) ||
					from.NamespaceSelector != nil && selects(from.NamespaceSelector.MatchLabels, namespaceLabels) {
					for _, p := range rule.Ports {
						ports = append(ports, p.Port.IntVal)
					}
				}
			}
		}
		return ports
	}
	require.Equal(t, []int32{7000, 7946, 7946, 8080, 50051, 9092, 8080}, allowedPorts(r.statefulSet(t).Spec.Template.Labels, nil))
	require.Equal(t, []int32{50051, 9092, 8080}, allowedPorts(r.hook(t).Spec.Template.Labels, nil))
	require.Equal(t, []int32{50051, 9092, 8080}, allowedPorts(nil, map[string]string{"team": "shop"}))
	require.Equal(t, []int32{8080}, allowedPorts(nil, map[string]string{corev1.LabelMetadataName: "monitoring"}))
	require.Empty(t, allowedPorts(nil, nil))
}

func TestCertificatesMatchNamesAndSecrets(t *testing.T) {
	r := render(t, chartDir, "everything")
	var node, admin struct {
		SecretName, CommonName string
		DNSNames               []string
	}
	var monitor struct {
		Selector  metav1.LabelSelector
		Endpoints []struct{ TLSConfig struct{ ServerName string } }
	}
	r.spec(t, "Certificate", "streamhouse-node", &node)
	r.spec(t, "Certificate", "streamhouse-admin", &admin)
	r.spec(t, "ServiceMonitor", "streamhouse", &monitor)
	cfg := nodeConfig(t, r)
	for _, name := range []string{cfg.TLS.NodeName, cfg.AdvertiseAddr, "streamhouse.logs.svc", monitor.Endpoints[0].TLSConfig.ServerName} {
		require.NoError(t, (&x509.Certificate{DNSNames: node.DNSNames}).VerifyHostname(name))
	}
	require.Equal(t, node.SecretName, r.statefulSet(t).Spec.Template.Spec.Volumes[0].Secret.SecretName)
	require.Equal(t, admin.SecretName, r.hook(t).Spec.Template.Spec.Volumes[1].Secret.SecretName)
	require.Equal(t, admin.CommonName, find[*corev1.ConfigMap](t, r, "streamhouse-bootstrap").Data["admin"])
	require.True(t, selects(monitor.Selector.MatchLabels, find[*corev1.Service](t, r, "streamhouse-nodes").Labels))
}

func TestPackageIncludesRulesAndDashboards(t *testing.T) {
	dir := t.TempDir()
	_, err := helm(t, "package", chartDir, "--version", "1.0.0", "--destination", dir)
	require.NoError(t, err)
	r := render(t, filepath.Join(dir, "streamhouse-1.0.0.tgz"), "everything")
	glob := func(pattern string) []string {
		paths, err := filepath.Glob(pattern)
		require.NoError(t, err)
		require.NotEmpty(t, paths)
		return paths
	}
	type rules struct{ Groups []any }
	var want, got rules
	for _, path := range glob("../../deploy/prometheus/rules/*.yml") {
		var file rules
		require.NoError(t, yaml.Unmarshal([]byte(readFile(t, path)), &file))
		want.Groups = append(want.Groups, file.Groups...)
	}
	r.spec(t, "PrometheusRule", "streamhouse", &got)
	require.NotEmpty(t, got.Groups)
	require.Equal(t, want, got)
	for _, path := range glob("../../grafana/dashboards/*.json") {
		name := strings.NewReplacer("streamhouse-", "streamhouse-dashboard-", ".json", "").Replace(filepath.Base(path))
		require.JSONEq(t, readFile(t, path), find[*corev1.ConfigMap](t, r, name).Data[filepath.Base(path)])
	}
}
