<script lang="ts">
  import type { MapCell, MapDevice } from '#contract/api/cluster-map.ts';

  import { useRouter } from '../../../app/context.ts';
  import { deviceHref } from '../../../app/links.ts';
  import { usePalette } from '../../../charts/palette.svelte.ts';
  import { count } from '../../../parts/format.ts';
  import { formatReading, type Metric, METRICS } from './colourings.ts';
  import { devicesBetween, LABEL_HEIGHT, layoutMap, moveSlot, type Point, type SiteGroup, siteOf, slotAt } from './map-layout.ts';
  import { lookOf, type MapPicture, paintMap } from './map-paint.ts';

  /** One cell per device, on a canvas. Devices are identified by their index in `devices`. */
  interface Props {
    devices: readonly MapDevice[];
    cells: readonly MapCell[];
    sites: readonly SiteGroup[];
    metric: Metric | null;
    matches: (index: number) => boolean;
    /** Device ids. */
    selected: ReadonlySet<string>;
    /** Null: the key may not act on devices. */
    onselect: ((indexes: readonly number[], on: boolean) => void) | null;
    siteHref: (site: string) => string;
  }
  const { devices, cells, sites, metric, matches, selected, onselect, siteHref }: Props = $props();
  const router = useRouter();
  const colours = usePalette();

  const MAX_HEIGHT = 440;
  const MIN_DRAG_PX = 5;
  const ratio = window.devicePixelRatio || 1;
  let canvas: HTMLCanvasElement;
  let width = $state(0);
  let cursor = $state(0);
  let isFocused = $state(false);
  let pointer = $state.raw<Point | null>(null);
  let dragStart = $state.raw<Point | null>(null);
  let announcement = $state('');
  let painted: MapPicture | null = null;

  const layout = $derived(layoutMap(sites, Math.max(1, width), MAX_HEIGHT));
  const palette = $derived(colours.current);
  const selectedSlots = $derived(layout.order.map((index) => selected.size > 0 && selected.has(devices[index]?.[0] ?? '')));
  const cursorSlot = $derived(Math.min(cursor, layout.order.length - 1));
  const pointedSlot = $derived(pointer === null ? null : slotAt(layout, pointer));
  const activeSlot = $derived(pointedSlot ?? (isFocused ? cursorSlot : null));
  const activeCorner = $derived(activeSlot === null ? undefined : layout.corners[activeSlot]);
  const drag = $derived(dragStart && pointer && Math.hypot(pointer.x - dragStart.x, pointer.y - dragStart.y) >= MIN_DRAG_PX ? { from: dragStart, to: pointer } : null);

  $effect(() => {
    const pen = canvas.getContext('2d');
    if (pen === null || width === 0) return;
    if (painted?.layout !== layout) {
      canvas.width = Math.round(width * ratio);
      canvas.height = Math.round(layout.height * ratio);
    }
    // Reading a prop costs too much to do it for each of 10,000 cells.
    const now = { cells, metric, matches };
    const looks = layout.order.map((index) => {
      const cell = now.cells[index];
      return cell !== undefined && now.matches(index) ? lookOf(cell, now.metric) : 'filtered';
    });
    const picture = { layout, palette, metric, ratio, looks, selected: selectedSlots };
    let frame = 0;
    const paint = (): void => {
      painted = paintMap(pen, picture, painted);
      if (painted !== picture) frame = requestAnimationFrame(paint);
    };
    paint();
    return () => cancelAnimationFrame(frame);
  });

  function describe(slot: number): string {
    const index = layout.order[slot] ?? -1;
    const device = devices[index];
    const cell = cells[index];
    if (device === undefined || cell === undefined) return '';
    const readings = Object.values(METRICS).flatMap((one) => (one.value(cell) === null ? [] : `${one.label} ${formatReading(one, cell)}`));
    return [device[1], siteOf(device), cell.status, ...readings, ...(selected.has(device[0]) ? ['selected'] : [])].join(', ');
  }

  function activate(slot: number, toggles: boolean): void {
    const index = layout.order[slot] ?? -1;
    const id = devices[index]?.[0];
    if (id === undefined) return;
    if (toggles) onselect?.([index], !selected.has(id));
    else router.go(deviceHref(id));
  }

  function onkeydown(event: KeyboardEvent): void {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const next = moveSlot(layout, cursorSlot, event.key);
    if (next === null && event.key !== 'Enter' && event.key !== ' ') return;
    event.preventDefault();
    pointer = null;
    if (next === null) activate(cursorSlot, event.key === ' ');
    else cursor = next;
    // Only after a key: live readings would interrupt a screen reader every second.
    announcement = describe(cursorSlot);
  }

  function pointOf(event: PointerEvent): Point {
    const box = canvas.getBoundingClientRect();
    return { x: event.clientX - box.left, y: event.clientY - box.top };
  }
  function onpointerdown(event: PointerEvent): void {
    if (event.button !== 0) return;
    dragStart = pointer = pointOf(event);
    canvas.setPointerCapture(event.pointerId);
  }
  function onpointerup(event: PointerEvent): void {
    if (drag !== null) onselect?.(devicesBetween(layout, drag.from, drag.to).filter(matches), true);
    else if (dragStart !== null && pointedSlot !== null) activate((cursor = pointedSlot), event.shiftKey || event.ctrlKey || event.metaKey);
    dragStart = null;
  }
</script>

<div class="map" bind:clientWidth={width} style:height="{layout.height}px">
  <!-- `application` passes the arrow keys to the map. The table below it lists the same devices. -->
  <!-- svelte-ignore a11y_no_noninteractive_tabindex, a11y_no_noninteractive_element_interactions -->
  <div
    role="application"
    tabindex="0"
    aria-label="Cluster map. The arrow keys move between devices, Page Up and Page Down between sites. Enter opens a device{onselect ? ', and Space selects it' : ''}."
    {onkeydown}
    onfocus={() => {
      isFocused = true;
      announcement = describe(cursorSlot);
    }}
    onblur={() => (isFocused = false)}
    {onpointerdown}
    {onpointerup}
    onpointermove={(event) => (pointer = pointOf(event))}
    onpointerleave={() => (pointer = null)}
    onpointercancel={() => (dragStart = pointer = null)}
  >
    <canvas bind:this={canvas} class={{ pointing: pointedSlot !== null }} style:width="{width}px" style:height="{layout.height}px"></canvas>
  </div>
  {#each layout.blocks as block (block.site)}
    <p class="site" style:left="{block.x}px" style:top="{block.y - LABEL_HEIGHT}px" style:max-width="{block.width}px" title={block.label}>
      {#if block.site === null}<b>{block.label}</b>{:else}<a href={siteHref(block.site)}>{block.label}</a>{/if}<span class="quiet">{count(block.members.length)}</span>
    </p>
  {/each}
  {#if drag !== null && onselect !== null}
    <i class="drag" style:left="{Math.min(drag.from.x, drag.to.x)}px" style:top="{Math.min(drag.from.y, drag.to.y)}px" style:width="{Math.abs(drag.to.x - drag.from.x)}px" style:height="{Math.abs(drag.to.y - drag.from.y)}px"></i>
  {:else if activeCorner !== undefined}
    <i class="cursor" style:left="{activeCorner[0]}px" style:top="{activeCorner[1]}px" style:width="{layout.side}px" style:height="{layout.side}px"></i>
  {/if}
</div>
<p class="detail" aria-hidden="true">
  {#if activeSlot !== null}{describe(activeSlot)}{:else}<span class="quiet">Each cell is one device. Click it to open it{#if onselect}<span class="desktop-only">; drag or Shift-click to select</span>{/if}.</span>{/if}
</p>
<p class="hidden" aria-live="polite">{announcement}</p>

<style>
  .map {
    position: relative;
  }
  [role='application'] {
    position: absolute;
    inset: 0;
    outline-offset: 5px;
    user-select: none;
  }
  canvas {
    display: block;
    max-width: 100%;
  }
  .pointing {
    cursor: pointer;
  }
  .site {
    position: absolute;
    display: flex;
    gap: 6px;
    line-height: 24px;
    font-size: var(--fs-1);
    white-space: nowrap;
  }
  .site > :first-child {
    overflow: hidden;
    text-overflow: ellipsis;
    font-weight: 560;
    text-decoration: none;
  }
  .site a:hover {
    text-decoration: underline;
  }
  i {
    position: absolute;
    pointer-events: none;
  }
  .cursor {
    outline: 2px solid var(--ink);
    outline-offset: 1px;
  }
  .drag {
    border: 1px dashed var(--ink);
  }
  .detail {
    min-height: 18px;
    margin-top: var(--sp-3);
    font-size: var(--fs-1);
  }
</style>
