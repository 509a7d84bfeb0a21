<script lang="ts">
  import type { ResultTable } from '#contract/api/result-table.ts';

  import { param } from '../../../app/query-params.ts';
  import { useQuery } from '../../../app/query.svelte.ts';
  import { counted } from '../../../parts/format.ts';
  import { nameScale, numberScale } from './chart-scale.ts';

  /** One numeric column of a sweep's table against another column, with a point for each row. */
  type Column = ResultTable['columns'][number] & { readonly at: number; readonly numeric: boolean; readonly numberOf: (cell: string) => number };
  const { columns, rows }: { columns: readonly Column[]; rows: readonly (readonly (string | null)[])[] } = $props();
  const query = useQuery({ x: param.text(), y: param.text() });
  const HEIGHT = 240;
  const MARGINS = { left: 64, right: 24, top: 10, bottom: 26 };
  const CHARACTER_WIDTH = 6.5;
  let width = $state(0);

  const parameters = $derived(columns.filter(({ kind }) => kind === 'parameter'));
  const choices = $derived({
    y: columns.filter(({ kind, numeric, name }) => numeric && (kind === 'result' || name === 'seconds')),
    x: columns.filter(({ kind, numeric }) => kind === 'parameter' || (numeric && kind === 'result')),
  });
  const varies = ({ at }: Column): boolean => rows.some((row) => row[at] !== rows[0]?.[at]);
  const x = $derived(choices.x.find(({ name }) => name === query.current.x) ?? parameters.find((column) => column.numeric && varies(column)) ?? parameters.find(varies) ?? parameters[0]);
  const y = $derived(choices.y.find(({ name }) => name === query.current.y) ?? choices.y[0]);
  const cellOf = (row: (typeof rows)[number], column: Column | undefined): string => row[column?.at ?? 0] ?? '';
  const isPlottable = (row: (typeof rows)[number], column: Column | undefined): boolean => Number.isFinite(column?.numberOf(cellOf(row, column)));
  const plotted = $derived(rows.filter((row) => isPlottable(row, y) && (!x?.numeric || isPlottable(row, x))));
  const across = $derived((x?.numeric ? numberScale : nameScale)(plotted.map((row) => cellOf(row, x)), x?.numberOf ?? Number));
  const up = $derived(numberScale(plotted.map((row) => cellOf(row, y)), y?.numberOf ?? Number));
  const left = (position: number): number => Math.round(MARGINS.left + position * (width - MARGINS.left - MARGINS.right));
  const top = (position: number): number => Math.round(MARGINS.top + (1 - position) * (HEIGHT - MARGINS.top - MARGINS.bottom));
  const points = $derived(plotted.map((row) => ({ row, x: left(across.positionOf(cellOf(row, x))), y: top(up.positionOf(cellOf(row, y))) })));
  // One path with round ends draws thousands of points much faster than as many elements.
  const path = $derived([...new Set(points.map((point) => `M${point.x} ${point.y}h0`))].join(''));
  const maxLabel = $derived(Math.max(6, Math.floor((width - MARGINS.left) / across.ticks.length / CHARACTER_WIDTH) - 1));

  let pointer = $state.raw<{ x: number; y: number } | null>(null);
  const nearest = $derived.by(() => {
    const at = pointer;
    if (at === null || points.length === 0) return null;
    const distance = (point: typeof at): number => Math.hypot(point.x - at.x, point.y - at.y);
    return points.reduce((best, point) => (distance(point) < distance(best) ? point : best));
  });
  const caption = $derived(
    [
      counted(plotted.length, 'point'),
      plotted.length < rows.length && `${counted(rows.length - plotted.length, 'row')} without a number left out`,
      across.isLogarithmic && `${x?.name} on a logarithmic scale`,
      up.isLogarithmic && `${y?.name} on a logarithmic scale`,
    ].filter(Boolean).join('; '),
  );
  const follow = (event: PointerEvent): void => void (pointer = { x: event.offsetX, y: event.offsetY });
</script>

{#snippet choice(axis: 'x' | 'y', label: string, chosen: Column | undefined)}
  <label class="beside caption">
    {label}
    <select class="filter-select" value={chosen?.name} onchange={(event) => query.set({ [axis]: event.currentTarget.value })}>
      {#each choices[axis] as { name } (name)}<option value={name}>{name}</option>{/each}
    </select>
  </label>
{/snippet}

<figure class="stack" bind:clientWidth={width}>
  <div class="toolbar">
    {@render choice('y', 'Chart of', y)}
    {@render choice('x', 'against', x)}
  </div>
  <svg width="100%" height={HEIGHT} role="img" aria-label="{y?.name} against {x?.name}. The table has the values." onpointermove={follow} onpointerdown={follow} onpointerleave={(event) => event.pointerType === 'mouse' && (pointer = null)}>
    {#each up.ticks as { position, text }, n (n)}
      <line x1={left(0)} x2={left(1)} y1={top(position)} y2={top(position)} />
      <text x={left(0) - 10} y={top(position) + 4} text-anchor="end">{text}</text>
    {/each}
    {#each across.ticks as { position, text }, n (n)}
      <line x1={left(position)} x2={left(position)} y1={top(0)} y2={top(0) + 5} />
      <text x={left(position)} y={HEIGHT - 6} text-anchor="middle">{x?.numeric || text.length <= maxLabel ? text : `…${text.slice(1 - maxLabel)}`}</text>
    {/each}
    <path d={path} stroke-width={points.length > 500 ? 4 : 8} />
    {#if nearest}<circle cx={nearest.x} cy={nearest.y} r="7" />{/if}
  </svg>
  <figcaption class="footnote">{nearest ? [...new Set([...parameters, x, y])].map((column) => `${column?.name} = ${cellOf(nearest.row, column)}`).join(', ') : caption}</figcaption>
</figure>

<style>
  figure {
    gap: var(--sp-2);
    margin: 0;
  }
  figcaption {
    overflow-wrap: anywhere;
  }
  svg > * {
    pointer-events: none;
  }
  line {
    stroke: var(--line);
  }
  text {
    font-size: var(--fs-0);
    fill: var(--ink-3);
  }
  path {
    stroke: var(--verdigris);
    stroke-linecap: round;
  }
  circle {
    fill: none;
    stroke: var(--ink);
  }
</style>
