package spelling

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMisspelled(t *testing.T) {
	known := strings.Fields("payroll salaries orders-value orders-eu billing worker1 app-a mail region-east shop.v2.carts app-bar")
	for typed, want := range map[string]string{
		"payrol": "payroll", "Payroll": "payroll", "pyaroll": "payroll", "salarys": "salaries", "order-value": "orders-value",
		"orders_value": "orders-value", "ordersvalue": "orders-value", "orders-vaule": "orders-value", "mial": "mail",
		"app-bra": "app-bar", "wroker1": "worker1", "shop.v2.cart": "shop.v2.carts", "billing.": "billing",

		"payroll": "", "billing-v2": "", "billing2": "", "billing-b": "", "worker2": "", "app-b": "", "orders-us": "", "orders-key": "",
		"app-baz": "", "rebilling": "", "region-west": "", "shop.v3.carts": "", "audit": "", "x": "", "": "",
	} {
		require.Equal(t, want, strings.Join(Misspelled(typed, known), " "), typed)
	}
}
