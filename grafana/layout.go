package grafana

// Dimensions of the dashboard grid.
const (
	gridWidth   = 24
	panelHeight = 8
	tileHeight  = 3
)

// row returns a collapsed row. Grafana runs its queries only once it is opened. Rows must follow all other panels.
func row(title string, panels ...Panel) Panel {
	return Panel{Title: title, Type: "row", GridPos: GridPos{W: gridWidth, H: 1}, Collapsed: true, Panels: panels}
}

// layOut places panels from left to right, starting at the height top. The panels of a row get the positions that they
// have when only that row is open.
func layOut(panels []Panel, top int) {
	x, bottom := 0, top
	for i := range panels {
		p := &panels[i]
		if x+p.GridPos.W > gridWidth {
			x, top = 0, bottom
		}
		p.GridPos.X, p.GridPos.Y = x, top
		x, bottom = x+p.GridPos.W, max(bottom, top+p.GridPos.H)
		layOut(p.Panels, bottom)
	}
}

func withWidth(width int, p Panel) Panel {
	p.GridPos.W = width
	return p
}
