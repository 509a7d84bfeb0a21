/** Which rows of a long table are in the DOM, and the space above and below them. Lengths in CSS pixels. */
export interface RowWindow {
  readonly from: number;
  readonly to: number;
  readonly above: number;
  readonly below: number;
}

export interface RowViewport {
  readonly count: number;
  readonly rowHeight: number;
  /** How far the first row has scrolled above the top of the viewport; negative when it is below. */
  readonly scrolled: number;
  /** The height of the viewport. */
  readonly seen: number;
}

/** Rows drawn beyond each edge, so that a quick scroll shows no gap. */
const OVERSCAN = 12;

export function windowRows({ count, rowHeight, scrolled, seen }: RowViewport): RowWindow {
  const from = Math.max(0, Math.min(count, Math.floor(scrolled / rowHeight) - OVERSCAN));
  const to = Math.max(from, Math.min(count, Math.ceil((scrolled + seen) / rowHeight) + OVERSCAN));
  return { from, to, above: from * rowHeight, below: (count - to) * rowHeight };
}
