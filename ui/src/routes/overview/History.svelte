<script lang="ts">
  import type { HistorySpan } from '#contract/api/history.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import { isTransient } from '../../live/problem.ts';
  import Chips from '../../parts/Chips.svelte';
  import { csvTime } from '../../parts/csv.ts';
  import CsvButton from '../../parts/CsvButton.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import { CHARTS, timesOf, withoutLeadingGap } from './history-charts.ts';
  import HistoryChart from './HistoryChart.svelte';

  const SPANS: Readonly<Record<HistorySpan, string>> = { hour: 'Hour', day: 'Day', month: 'Month' };
  const names = Object.keys(SPANS) as HistorySpan[];
  const REFRESH_MS = 5_000;
  const query = useQuery({ span: param.oneOf(names, 'hour') });
  const span = $derived(query.current.span);
  const { http } = useSession();
  const history = usePolled(http.history, () => [span], REFRESH_MS);
  const columns = $derived({
    time: ([, time]: [number, number]) => csvTime(time),
    ...Object.fromEntries(Object.entries(history.value?.series ?? {}).map(([name, values]) => [name, ([n]: [number, number]) => values[n]])),
  });
</script>

<Section title="History" hint="a gap is a time in which no coordinator recorded">
  {#snippet controls()}
    <div class="toolbar">
      <Chips label="Time span" chips={names.map((value) => ({ value, text: SPANS[value], count: null }))} chosen={span} href={(value) => query.href({ span: value })} />
      <CsvButton name="history-{span}" {columns} rows={() => (history.value === null ? [] : [...timesOf(history.value).entries()])} />
    </div>
  {/snippet}
  {#if history.problem}<Problem problem={history.problem} title="The history could not be read." again={isTransient(history.problem)} />{/if}
  {#await import('../../charts/time-plot.ts') then { createTimePlot }}
    {#if history.value}
      {@const shown = withoutLeadingGap(history.value)}
      <div class="charts">
        {#each CHARTS as chart (chart.title)}<HistoryChart {chart} history={shown} create={createTimePlot} />{/each}
      </div>
    {/if}
  {:catch}
    <p role="alert">The charts could not be loaded. Reload this page.</p>
  {/await}
</Section>

<style>
  .charts {
    display: grid;
    grid-template-columns: repeat(3, minmax(0, 1fr));
    gap: var(--sp-4) var(--sp-5);
  }
  @media (max-width: 1000px) {
    .charts {
      grid-template-columns: repeat(auto-fit, minmax(min(300px, 100%), 1fr));
    }
  }
</style>
