package registry_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/registry"
)

func orderReference(version int32) registry.Reference {
	return registry.Reference{Name: "Order", Subject: ordersValue.Name, Version: version}
}

// cart returns a schema that refers to the first version of an order.
func cart() registry.Input {
	return registry.Input{
		Text: `{"type":"record","name":"Cart","fields":[{"name":"order","type":"Order"}]}`, References: []registry.Reference{orderReference(1)},
	}
}

func TestGUIDDependsOnReferencedSchemas(t *testing.T) {
	r := newNode(newUpgradedMetadata(t))
	guidIn := func(context, field string) []byte {
		mustRegister(t, r, registry.Subject{Context: context, Name: ordersValue.Name}, orderWith(field))
		return mustRegister(t, r, registry.Subject{Context: context, Name: "carts-value"}, cart()).Schema.GetGuid()
	}
	first := guidIn(".", "a")
	require.Equal(t, first, guidIn(".same", "a"))
	require.NotEqual(t, first, guidIn(".different", "b"))
}

func TestImportedGUIDIsDecodedInTheTopicsContext(t *testing.T) {
	r := newNode(newUpgradedMetadata(t))
	guid, fields := [16]byte{7}, map[string]string{".": "a", ".eu": "b"}
	for context, field := range fields {
		mustRegister(t, r, registry.Subject{Context: context, Name: ordersValue.Name}, orderWith(field))
		carts := registry.Subject{Context: context, Name: "carts-value"}
		_, err := r.SetMode(t.Context(), carts, registry.Import, false)
		require.NoError(t, err)
		_, err = r.Import(t.Context(), carts, cart(), registry.Imported{ID: 9, GUID: guid})
		require.NoError(t, err)
	}
	for context, field := range fields {
		decoded := r.NewDecoder(context, "carts", "").Value(t.Context(), []byte{2}, append([]byte{1}, guid[:]...))
		require.JSONEq(t, `{"order":{"`+field+`":1}}`, string(decoded.JSON), decoded.Problem)
	}
}

func TestDirectReferenceWinsInAnyOrder(t *testing.T) {
	toCart := registry.Reference{Name: "Cart", Subject: "cart", Version: 1}
	for _, refs := range [][]registry.Reference{{toCart, orderReference(2)}, {orderReference(2), toCart}} {
		r := newNode(newUpgradedMetadata(t))
		mustRegister(t, r, ordersValue, orderWith("a"))
		mustRegister(t, r, ordersValue, orderWith("a", "discount?"))
		mustRegister(t, r, registry.Subject{Context: ".", Name: "cart"}, cart())
		v := mustRegister(t, r, registry.Subject{Context: ".", Name: "events"}, registry.Input{Text: `["Cart","Order"]`, References: refs})
		dependencies, err := r.Dependencies(v.Schema)
		require.NoError(t, err)
		require.Len(t, dependencies, 2)
		require.Contains(t, dependencies[0].Text, "discount")
	}
}
