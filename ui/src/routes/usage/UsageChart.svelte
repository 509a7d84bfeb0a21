<script lang="ts">
  import type { UsageFigures } from '#contract/api/usage-totals.ts';

  import { type Bar, periodText } from './periods.ts';

  /** A bar chart with stacked series. The legend shows the bar under the pointer, or else the largest. */
  interface Props {
    title: string;
    bars: readonly Bar[];
    series: readonly { readonly label: string; readonly colour: string; readonly value: (day: UsageFigures) => number }[];
    format: (value: number) => string;
  }
  const { title, bars, series, format }: Props = $props();

  const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);
  const stacks = $derived(bars.map((bar) => ({ bar, values: series.map(({ value }) => sum(bar.days.map(value))) })));
  const peak = $derived(stacks.reduce((a, b) => (sum(b.values) > sum(a.values) ? b : a)));
  /** The top of the axis has one significant digit, and an even one above 2. */
  const top = $derived.by(() => {
    const unit = 10 ** Math.floor(Math.log10(sum(peak.values) || 1));
    return unit * ([1, 2, 4, 6, 8].find((digit) => digit * unit >= sum(peak.values)) ?? 10);
  });
  let pointed = $state<number | null>(null);
  const shown = $derived((pointed === null ? undefined : stacks[pointed]) ?? peak);
  const axis = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 2 });
  const dayText = (time: number): string => periodText({ from: time, to: time + 1 });
</script>

<figure class="stack">
  <figcaption class="flow chart-head">
    <h2>{title}</h2>
    <span>{pointed === null ? 'highest: ' : ''}{periodText(shown.bar)}</span>
    <ul class="flow caption">
      {#each series as { label, colour }, n (label)}<li><i style:background={colour}></i>{label} <b>{format(shown.values[n] ?? 0)}</b></li>{/each}
    </ul>
  </figcaption>
  <div class="plot" role="img" aria-label="{title}. The highest is {format(sum(peak.values))}, {periodText(peak.bar)}." onpointerleave={() => (pointed = null)}>
    <div class="ticks">{#each [top, top / 2, 0] as tick (tick)}<span>{axis.format(tick)}</span>{/each}</div>
    <div class={['bars', { dense: bars.length > 40 }]}>
      {#each stacks as { bar, values }, index (bar.from)}
        <div role="presentation" class={{ pointed: pointed === index }} onpointerenter={() => (pointed = index)}>
          {#each series as { label, colour }, n (label)}<i style:background={colour} style:height="{((values[n] ?? 0) / top) * 100}%"></i>{/each}
        </div>
      {/each}
    </div>
    <div class="dates"><span>{dayText(bars[0]?.from ?? 0)}</span><span>{dayText((bars.at(-1)?.to ?? 1) - 1)}</span></div>
  </div>
</figure>

<style>
  figure {
    align-content: space-between;
  }
  span {
    color: var(--ink-3);
    font-size: var(--fs-1);
    white-space: nowrap;
  }
  li i {
    display: inline-block;
    width: 8px;
    height: 8px;
    margin-right: 6px;
  }
  .plot {
    display: grid;
    grid-template: 140px auto / auto minmax(0, 1fr);
    gap: var(--sp-1) var(--sp-2);
  }
  .ticks {
    display: grid;
    align-content: space-between;
    margin-block: -8px;
    text-align: right;
  }
  .bars {
    display: flex;
    gap: 2px;
    border-top: 1px solid var(--line);
    border-bottom: 1px solid var(--line-strong);
    background: linear-gradient(var(--line), var(--line)) center / 100% 1px no-repeat;
  }
  .dense {
    gap: 1px;
  }
  .bars div {
    display: flex;
    flex: 1;
    flex-direction: column-reverse;
    align-items: center;
  }
  .bars i {
    width: 100%;
    max-width: 40px;
  }
  .pointed {
    background: color-mix(in oklch, var(--ink) 8%, transparent);
  }
  .dates {
    display: flex;
    grid-column: 2;
    justify-content: space-between;
  }
</style>
