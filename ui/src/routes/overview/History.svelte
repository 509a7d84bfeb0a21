<script lang="ts">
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
  import { chartsWithData, timesOf, withoutLeadingGap } from './history-charts.ts';
  import HistoryChart from './HistoryChart.svelte';

  const SPANS = { hour: 'Hour', day: 'Day', week: 'Week', month: 'Month' };
  const names = Object.keys(SPANS) as (keyof typeof SPANS)[];
  const WEEK_MS = 7 * 86_400_000;
  const REFRESH_MS = 5_000;
  const query = useQuery({ span: param.oneOf(names, 'hour') });
  const span = $derived(query.current.span);
  const { http } = useSession();
  const history = usePolled(http.history, () => [span === 'week' ? 'month' : span], REFRESH_MS);
  const shown = $derived(history.value && withoutLeadingGap(history.value, span === 'week' ? WEEK_MS : undefined));
  const columns = $derived({
    time: ([, time]: [number, number]) => csvTime(time),
    ...Object.fromEntries(Object.entries(shown?.series ?? {}).map(([name, values]) => [name, ([n]: [number, number]) => values[n]])),
  });
</script>

<Section title="History" hint="a gap means that no coordinator was running">
  {#snippet controls()}
    <div class="toolbar">
      <Chips label="Time span" chips={names.map((value) => ({ value, text: SPANS[value], count: null }))} chosen={span} href={(value) => query.href({ span: value })} />
      <CsvButton name="history-{span}" {columns} rows={() => (shown === null ? [] : [...timesOf(shown).entries()])} />
    </div>
  {/snippet}
  {#if history.problem}<Problem problem={history.problem} title="The history could not be read." again={isTransient(history.problem)} />{/if}
  {#await import('../../charts/time-plot.ts') then { createTimePlot }}
    {#if shown}
      <div class="charts">
        {#each chartsWithData(shown) as chart (chart.title)}<HistoryChart {chart} times={timesOf(shown)} series={shown.series} create={createTimePlot} />{:else}<p class="quiet">Nothing was recorded in this period.</p>{/each}
      </div>
    {/if}
  {:catch}
    <p role="alert">The charts could not be loaded. Reload this page.</p>
  {/await}
</Section>

<style>
  @media (width > 1000px) {
    .charts {
      grid-template-columns: repeat(auto-fit, minmax(30%, 1fr));
    }
  }
</style>
