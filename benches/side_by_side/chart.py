"""Draws throughput as an SVG bar chart. The bars of each row are scaled to its fastest server."""

from html import escape

COLOURS = {"holdfast": "#1f6f5c", "redis": "#c9803a", "valkey": "#7c8db5"}
OTHER_COLOUR = "#999999"
WIDTH = 720
LABEL_WIDTH = 150
BAR_WIDTH_MAX = 490
BAR_HEIGHT = 13
GAP = 12


def draw(rows: dict[str, dict[str, float]]) -> str:
    """`rows` maps each row's name to the commands per second of each server."""
    shapes = [_text(8, 20, "Commands per second", 'font-weight="bold"')]
    servers = dict.fromkeys(server for rates in rows.values() for server in rates)
    for number, server in enumerate(servers):
        x = LABEL_WIDTH + 40 + 110 * number
        shapes += [_bar(x, 10, BAR_HEIGHT, server), _text(x + 18, 20, server.capitalize())]
    y = 36
    for name, rates in rows.items():
        shapes.append(_text(8, y + (len(rates) * BAR_HEIGHT + 8) // 2, name))
        for server, rate in rates.items():
            width = round(BAR_WIDTH_MAX * rate / max(rates.values()))
            shapes += [_bar(LABEL_WIDTH, y, width, server), _text(LABEL_WIDTH + width + 6, y + 10, f"{rate:,.0f}")]
            y += BAR_HEIGHT
        y += GAP
    size = f'width="{WIDTH}" height="{y}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="12" fill="#222222">'
    return "\n".join([head, f'<rect {size} fill="#ffffff"/>', *shapes, "</svg>\n"])


def _bar(x: int, y: int, width: int, server: str) -> str:
    colour = COLOURS.get(server, OTHER_COLOUR)
    return f'<rect x="{x}" y="{y}" width="{width}" height="{BAR_HEIGHT - 1}" fill="{colour}"/>'


def _text(x: int, y: int, text: str, style: str = "") -> str:
    return f'<text x="{x}" y="{y}" {style}>{escape(text)}</text>'
