<script lang="ts">
  import type { Snippet } from 'svelte';

  import type { CellKind } from './cell-kinds.ts';
  import { cellAt, cellOfShard, cornerOf, layoutGrid, moveCursor, shardsOfCell, type GridLayout } from './grid-layout.ts';
  import { type GridPicture, paintGrid } from './grid-paint.ts';
  import { usePalette } from './palette.svelte.ts';

  /**
   * Up to a million shards as cells on a canvas. A click or Enter selects a cell's first shard. The arrow keys move a cursor, whose cell is
   * announced to screen readers.
   */
  interface Props {
    /** One index into `kinds` per shard. */
    states: Uint8Array;
    kinds: readonly CellKind[];
    /** Increases whenever `states` changes. */
    version: number;
    first?: number;
    count: number;
    /** In CSS pixels. */
    maxHeight?: number;
    selected: number | null;
    label: string;
    /** Describes the shards from `from` up to and without `to`. */
    describe: (from: number, to: number) => string;
    onchoose: (shard: number) => void;
    /** Receives the number of shards per cell after each layout. */
    onscale?: (perCell: number) => void;
    /** Shown below the grid, such as a legend. */
    children?: Snippet;
  }
  const { states, kinds, version, first = 0, count, maxHeight = 380, selected, label, describe, onchoose, onscale, children }: Props = $props();

  const palette = usePalette();
  let canvas: HTMLCanvasElement;
  let cssWidth = $state(0);
  let cursor = $state<number | null>(null);
  let focused = $state(false);
  let hovered = $state<number | null>(null);
  let painted: GridPicture | null = null;
  const ratio = window.devicePixelRatio || 1;

  const layout = $derived<GridLayout | null>(
    cssWidth > 0 && count > 0 ? layoutGrid({ first, count, width: Math.floor(cssWidth * ratio), height: maxHeight * ratio, ratio }) : null,
  );
  const selectedCell = $derived(layout && selected !== null ? cellOfShard(layout, selected) : null);

  $effect(() => {
    if (layout) onscale?.(layout.perCell);
  });

  $effect(() => {
    void version;
    const pen = canvas.getContext('2d');
    if (!layout || !pen) return;
    if (painted?.layout !== layout) {
      canvas.width = layout.width;
      canvas.height = layout.height;
    }
    const picture = { layout, states: states.slice(layout.first, layout.first + layout.count), kinds, palette: palette.current, ratio };
    paintGrid(pen, picture, painted);
    painted = picture;
  });

  function textOf(cell: number): string {
    if (!layout) return '';
    const { from, to } = shardsOfCell(layout, cell);
    return describe(from, to);
  }
  // `version` is read so that the texts follow the states.
  const announcement = $derived(version >= 0 && focused && cursor !== null ? textOf(cursor) : '');
  const tooltip = $derived(version >= 0 && hovered !== null ? textOf(hovered) : '');

  function cellUnder(event: PointerEvent | MouseEvent): number | null {
    if (!layout) return null;
    const box = canvas.getBoundingClientRect();
    return cellAt(layout, (event.clientX - box.left) * ratio, (event.clientY - box.top) * ratio);
  }
  function choose(cell: number | null): void {
    if (!layout || cell === null) return;
    cursor = cell;
    onchoose(shardsOfCell(layout, cell).from);
  }
  function onkeydown(event: KeyboardEvent): void {
    if (!layout || event.ctrlKey || event.metaKey || event.altKey) return;
    const at = Math.min(cursor ?? selectedCell ?? 0, layout.cells - 1);
    if (event.key === 'Enter' || event.key === ' ') {
      event.preventDefault();
      return choose(at);
    }
    const next = moveCursor(layout, at, event.key);
    if (next === null) return;
    event.preventDefault();
    cursor = next;
  }
  function onfocus(): void {
    focused = true;
    cursor ??= selectedCell ?? 0;
  }
</script>

<!-- The frames are elements, so that moving one repaints no cell. -->
{#snippet frame(cell: number | null, kind: 'selected' | 'cursor')}
  {#if layout && cell !== null && cell < layout.cells}
    {const [x, y] = $derived(cornerOf(layout, cell))}
    <i class={kind} style:left="{x / ratio}px" style:top="{y / ratio}px" style:width="{layout.side / ratio}px"></i>
  {/if}
{/snippet}

<!-- With `application`, screen readers pass the arrow keys on. The field and the table beside the grid offer the same functions. -->
<!-- svelte-ignore a11y_no_noninteractive_tabindex, a11y_no_noninteractive_element_interactions, a11y_click_events_have_key_events -->
<div
  class="grid"
  role="application"
  tabindex="0"
  aria-label={label}
  bind:clientWidth={cssWidth}
  {onkeydown}
  {onfocus}
  onblur={() => (focused = false)}
  onclick={(event) => choose(cellUnder(event))}
  onpointermove={(event) => (hovered = cellUnder(event))}
  onpointerleave={() => (hovered = null)}
>
  <canvas bind:this={canvas} style:width={layout ? `${layout.width / ratio}px` : '100%'} style:height="{layout ? layout.height / ratio : maxHeight / 3}px"></canvas>
  {@render frame(selectedCell, 'selected')}
  {@render frame(focused && cursor !== selectedCell ? cursor : null, 'cursor')}
</div>
<div class="foot flow">
  {@render children?.()}
  <p class="tooltip caption" aria-hidden="true">{focused && !tooltip ? announcement : tooltip}&nbsp;</p>
</div>
<p class="hidden" aria-live="polite">{announcement}</p>

<style>
  .grid {
    position: relative;
    cursor: pointer;
    min-width: 0;
  }
  .grid:focus-visible {
    outline-offset: 5px;
  }
  canvas {
    display: block;
  }
  i {
    position: absolute;
    aspect-ratio: 1;
    pointer-events: none;
  }
  .selected {
    box-shadow:
      inset 0 0 0 1px var(--bg),
      0 0 0 2px var(--ink),
      0 0 0 3px var(--bg);
  }
  .cursor {
    box-shadow:
      0 0 0 1px var(--bg),
      0 0 0 2px var(--ink),
      0 0 0 3px var(--bg);
  }
  .foot {
    justify-content: space-between;
    gap: 4px var(--sp-4);
    margin-top: var(--sp-3);
  }
  .tooltip {
    min-width: 18ch;
    text-align: right;
  }
</style>
