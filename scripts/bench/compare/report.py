"""Collects the samples, and formats them as a Markdown table and an SVG chart."""

import sys
from statistics import median

# The chart has its own background, so it stays readable if the page's theme is not the system's.
STYLE = """
text { font: 13px system-ui, sans-serif; fill: #1f2328 } .title { font-weight: 600 }
.page { fill: #ffffff } .own { fill: #0969da } .other { fill: #8c959f }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .page { fill: #0d1117 } .own { fill: #4493f8 } .other { fill: #6e7681 }
}
"""
PANEL_WIDTH, PANEL_HEIGHT, BAR_WIDTH, MARGIN = 420, 104, 270, 16


def format_number(value):
    if value >= 100 or value == int(value):
        return f"{value:,.0f}"
    return f"{value:.{1 if value >= 10 else 2 if value >= 0.1 else 3}f}"


def format_samples(samples):
    text = format_number(median(samples))
    if min(samples) == max(samples):
        return text
    return f"{text} ({format_number(min(samples))}–{format_number(max(samples))})"


def format_ratio(own, other):
    """Formats bargee's result relative to another tool's, in bold if bargee's is worse."""
    if other == 0:
        return "equal" if own == 0 else "**worse**"
    text = "<0.01" if 0 < own / other < 0.01 else f"{own / other:.2f}"
    return f"**{text}**" if own > other else text


class Results:
    """Samples by measurement and tool. The first tool is bargee, and lower is always better."""

    def __init__(self, names):
        self._names = names
        self._rows = {}

    def add(self, title, unit, tool, value):
        print(f"{title}: {tool.name} {format_number(value)} {unit}", file=sys.stderr)
        row = self._rows.setdefault(f"{title}, {unit}", {name: [] for name in self._names})
        row[tool.name].append(value)

    def table(self):
        own, *others = self._names
        lines = [["Measurement", *self._names, *(f"{own} / {name}" for name in others)]]
        lines.append(["---"] + ["--:"] * (len(lines[0]) - 1))
        for title, row in self._rows.items():
            ratios = [format_ratio(median(row[own]), median(row[name])) for name in others]
            lines.append([title, *map(format_samples, row.values()), *ratios])
        return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)

    def chart(self):
        """Draws one panel of bars per measurement. Every scale is linear and starts at zero."""
        width = 2 * PANEL_WIDTH + MARGIN
        height = (len(self._rows) + 1) // 2 * PANEL_HEIGHT + 2 * MARGIN + 8
        parts = [
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}"'
            f' viewBox="0 0 {width} {height}" role="img">',
            f"<title>Comparison of {', '.join(self._names)}</title><style>{STYLE}</style>",
            f'<rect class="page" width="{width}" height="{height}" rx="6"/>',
            f'<text x="{MARGIN}" y="{height - MARGIN}">Lower is better. Times are medians.'
            " Compose has no agent; Docker's own usage is not counted for any tool.</text>",
        ]
        for index, (title, row) in enumerate(self._rows.items()):
            x, y = MARGIN + index % 2 * PANEL_WIDTH, MARGIN + index // 2 * PANEL_HEIGHT + 12
            parts.append(f'<text class="title" x="{x}" y="{y}">{title}</text>')
            values = [median(samples) for samples in row.values()]
            for name, value in zip(self._names, values):
                y += 22
                length = BAR_WIDTH * value / max(values) if value else 0
                style = "own" if name == self._names[0] else "other"
                parts.append(
                    f'<text x="{x}" y="{y}">{name}</text>'
                    f'<rect class="{style}" x="{x + 72}" y="{y - 12}" width="{length:.1f}"'
                    f' height="15"/><text x="{x + 78 + length:.1f}" y="{y}">'
                    f"{format_number(value)}</text>"
                )
        return "\n".join([*parts, "</svg>\n"])
