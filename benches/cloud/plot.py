"""Draws the median write latency against the load as SVG, with one panel for each number of nodes."""

import math
from collections.abc import Iterator
from html import escape

from loads import RANDOM_WRITES, Results

_COLOURS = {"Holdfast": "#1f6f5c", "Valkey": "#7c8db5", "Kvrocks": "#c9803a"}
_WIDTH, _HEIGHT = 720, 380
_TOP, _BOTTOM = 100, 330
_LEFT_MARGIN, _RIGHT_MARGIN = 55, 30
_LEGEND_STEP = 175
_GRID_STEPS = 4
# The axis ends near this multiple of the lowest latency, so that a saturated system does not flatten the other lines.
_SPAN = 3


def draw(panels: dict[str, Results], subtitle: str) -> str:
    shapes = [_text(8, 20, "Median latency of a durable write", 'font-weight="bold"'), _text(8, 38, subtitle)]
    for number, name in enumerate(dict.fromkeys(name for results in panels.values() for name in results)):
        x = 8 + _LEGEND_STEP * number
        shapes += [f'<path d="M{x} 56h24" {_stroke(name)}/>', _text(x + 30, 60, name)]
    width = _WIDTH // len(panels)
    for number, (title, results) in enumerate(panels.items()):
        shapes += _panel(title, results, number * width + _LEFT_MARGIN, (number + 1) * width - _RIGHT_MARGIN)
    size = f'width="{_WIDTH}" height="{_HEIGHT}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="12" fill="#222222">'
    clip = f'<clipPath id="axes"><rect y="{_TOP}" {size}/></clipPath>'
    return "\n".join([head, clip, f'<rect {size} fill="#ffffff"/>', *shapes, "</svg>\n"])


def _panel(title: str, results: Results, left: int, right: int) -> Iterator[str]:
    first, last = RANDOM_WRITES[0], RANDOM_WRITES[-1]
    step_ms = math.ceil(_SPAN * min(it[first].write_p50_ms for it in results.values()) / _GRID_STEPS)

    def x_of(rate: int) -> int:
        return round(left + (right - left) * math.log(rate / first.rate, last.rate / first.rate))

    def y_of(millis: float) -> int:
        return round(_BOTTOM - (_BOTTOM - _TOP) * millis / (step_ms * _GRID_STEPS))

    yield _text(left, _TOP - 12, title, 'font-weight="bold"')
    yield _text((left + right) // 2, _BOTTOM + 38, "Random arrivals per second (log scale)", 'text-anchor="middle"')
    for millis in range(0, step_ms * _GRID_STEPS + 1, step_ms):
        yield f'<path d="M{left} {y_of(millis)}H{right}" stroke="#dddddd"/>'
        yield _text(left - 8, y_of(millis) + 4, f"{millis} ms", 'text-anchor="end"')
    for load in RANDOM_WRITES:
        yield _text(x_of(load.rate), _BOTTOM + 18, f"{load.rate:,}", 'text-anchor="middle"')
    for name, figures in reversed(results.items()):
        sustained = (load for load in RANDOM_WRITES if load.is_sustained(figures[load]))
        points = [(x_of(load.rate), y_of(figures[load].write_p50_ms)) for load in sustained]
        line = " ".join(f"{x},{y}" for x, y in points)
        yield f'<g clip-path="url(#axes)" {_stroke(name)}><polyline points="{line}" fill="none"/>'
        yield from (f'<circle cx="{x}" cy="{y}" r="3" fill="#ffffff" stroke-dasharray="none"/>' for x, y in points)
        yield "</g>"


def _stroke(name: str) -> str:
    """A variant of Holdfast is dashed."""
    dashes = "none" if name in _COLOURS else "5 3"
    return f'stroke="{_COLOURS.get(name, _COLOURS["Holdfast"])}" stroke-width="2" stroke-dasharray="{dashes}"'


def _text(x: int, y: int, text: str, style: str = "") -> str:
    return f'<text x="{x}" y="{y}" {style}>{escape(text)}</text>'
