<script lang="ts" generics="Name extends string">
  import { usePalette } from '../../charts/palette.svelte.ts';
  import type { createTimePlot, TimePlot } from '../../charts/time-plot.ts';
  import { clock, DASH } from '../../parts/format.ts';
  import { type Chart, headline } from './history-charts.ts';

  const { chart, times, series: values, create }: { chart: Chart<Name>; times: number[]; series: Record<Name, (number | null)[]>; create: typeof createTimePlot } = $props();
  const colours = usePalette();

  const HEIGHT = 140;
  const number = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });
  const format = (value: number | null | undefined): string => (value === null || value === undefined ? DASH : number.format(value));
  let parent: HTMLElement;
  let width = $state(0);
  let cursor = $state<number | null>(null);
  let plot = $state.raw<TimePlot | null>(null);

  const palette = $derived(colours.current);
  const summary = $derived(
    chart.lines.map(({ series, label }) => {
      const known = values[series].filter((value) => value !== null);
      return `${label}: at most ${format(known.length === 0 ? null : Math.max(...known))}`;
    }),
  );

  $effect(() => {
    const created = create(parent, { lines: chart.lines, palette, height: HEIGHT, oncursor: (index) => (cursor = index) });
    plot = created;
    return () => created.destroy();
  });
  $effect(() => {
    if (width > 0) plot?.update([times, ...chart.lines.map(({ series }) => values[series])], width);
  });
</script>

<figure>
  <figcaption class="flow chart-head">
    <h3>{chart.title}</h3>
    <span class="footnote">{cursor !== null ? clock(times[cursor] ?? null, Date.now(), 'seconds') : chart.isCount ? 'in total' : 'latest'}</span>
    <ul class="flow caption">
      {#each chart.lines as { series, label, colour } (series)}
        <li><i style:background={palette[colour]}></i>{label} <b>{format(cursor === null ? headline(values[series], chart.isCount === true) : values[series][cursor])}</b></li>
      {/each}
    </ul>
  </figcaption>
  <div bind:this={parent} bind:clientWidth={width} style:height="{HEIGHT}px" role="img" aria-label="{chart.title}. {summary.join('; ')}"></div>
</figure>

<style>
  figure {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    align-content: space-between;
  }
  div {
    overflow: hidden;
  }
  h3 {
    font-weight: 560;
  }
  i {
    display: inline-block;
    width: 10px;
    height: 3px;
    margin-right: 6px;
    vertical-align: middle;
  }
</style>
