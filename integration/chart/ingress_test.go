package chart_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
)

const (
	withIngress = "ingress.enabled=true,ingress.host=logs.example.test,ingress.caSecret=ca"
	nginx       = "nginx.ingress.kubernetes.io/"
	// setNginx starts the --set key of an annotation.
	setNginx = `ingress.annotations.nginx\.ingress\.kubernetes\.io/`
)

func TestIngressReachesAndVerifiesNodes(t *testing.T) {
	for prefix, want := range map[string][]string{"": {"Exact /", "Prefix /api", "Prefix /ui"}, "/tools/logs": {"Prefix /tools/logs"}} {
		r := render(t, chartDir, "everything", withIngress, "httpAPI.pathPrefix="+prefix, setNginx+"proxy-body-size=64m")
		ingress, cfg := find[*networkingv1.Ingress](t, r, "streamhouse"), nodeConfig(t, r)
		require.Equal(t, prefix, cfg.HTTPPathPrefix)
		require.Subset(t, ingress.Annotations, map[string]string{
			nginx + "backend-protocol": "HTTPS", nginx + "proxy-ssl-secret": "logs/ca", nginx + "proxy-ssl-verify": "on",
			nginx + "proxy-ssl-name": cfg.TLS.NodeName, nginx + "affinity": "cookie", nginx + "proxy-body-size": "64m",
		})
		var paths []string
		for _, p := range ingress.Spec.Rules[0].HTTP.Paths {
			paths = append(paths, string(*p.PathType)+" "+p.Path)
			ports := find[*corev1.Service](t, r, p.Backend.Service.Name).Spec.Ports
			require.Equal(t, ports[len(ports)-1].Name, p.Backend.Service.Port.Name)
		}
		require.Equal(t, want, paths)

		rules := find[*networkingv1.NetworkPolicy](t, r, "streamhouse").Spec.Ingress
		rule := rules[len(rules)-1]
		require.Equal(t, map[string]string{corev1.LabelMetadataName: "ingress-nginx"}, rule.From[0].NamespaceSelector.MatchLabels)
		require.Len(t, rule.Ports, 1)
		require.EqualValues(t, 8080, rule.Ports[0].Port.IntVal)
	}
}

func TestUnsafeIngressIsRejected(t *testing.T) {
	for set, want := range map[string]string{
		"ingress.caSecret=streamhouse-admin": "every visitor",
		"ingress.caSecret=streamhouse-node":  "every visitor",
		"ingress.caSecret=prometheus":        "every visitor",
		setNginx + "proxy-ssl-secret=admin":  "use ingress.caSecret",
		"ingress.caSecret=":                  "set ingress.caSecret",
		"tls.clientAnonymous=false":          "requires httpAPI.enabled and tls.clientAnonymous",
	} {
		_, err := helm(t, "template", "streamhouse", chartDir, "--values", "testdata/everything.yaml", "--set", withIngress, "--set", set)
		require.ErrorContains(t, err, want)
	}
}
