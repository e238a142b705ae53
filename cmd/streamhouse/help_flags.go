package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// showAsSwitches makes the help of cmd list a Boolean flag by its name alone. pflag would append [=true|false] to each
// one, even to --help. The flags can no longer be read with GetBool afterward.
func showAsSwitches(cmd *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{cmd.LocalFlags(), cmd.InheritedFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() == "bool" {
				f.Value = switchValue{f.Value}
			}
		})
	}
}

// switchValue is a Boolean flag for which pflag prints no argument.
type switchValue struct{ pflag.Value }

// Type implements pflag.Value.
func (switchValue) Type() string { return "boolfunc" }

// IsBoolFlag makes pflag omit a default of false.
func (switchValue) IsBoolFlag() bool { return true }
