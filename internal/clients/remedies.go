package clients

func remedyOf(f Failure) string { return remedies[f.Reason] }

var remedies = map[string]string{
	"PERMISSION_DENIED": "The user lacks a permission. Add an ACL that allows the operation.",
}
