<script lang="ts">
  import { hoursText, moneyText, tokensOf } from '#contract/api/words/usage-words.ts';
  import { DAY_MS, type UsageTotals } from '#contract/api/usage-totals.ts';

  import FigureBand from '../../parts/FigureBand.svelte';
  import { count, counted } from '../../parts/format.ts';
  import { barsOf } from './periods.ts';
  import UsageChart from './UsageChart.svelte';

  /** The totals of a period, and a chart for each kind of usage that it has. */
  const { days }: { days: UsageTotals } = $props();
  const { total, prices } = $derived(days);

  const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
  const share = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });
  const hasCores = $derived(total.coreHours + total.lostCoreHours > 0);
  const hasGpus = $derived(total.gpuHours + total.lostGpuHours > 0);
  const hasTokens = $derived(tokensOf(total) > 0);
  const lostShare = $derived(share.format((100 * total.lostCoreHours) / (total.coreHours + total.lostCoreHours)));
  const figures = $derived(
    [
      prices !== null && { label: 'Worth', value: moneyText(total.worth ?? 0, prices.currency), note: 'at the current prices' },
      { label: 'Core-hours', value: hoursText(total.coreHours), note: counted(total.shards, 'shard') },
      hasGpus && { label: 'GPU-hours', value: hoursText(total.gpuHours), note: 'of jobs' },
      hasTokens && { label: 'Tokens', value: compact.format(tokensOf(total)), note: counted(total.requests, 'request') },
      hasCores && { label: 'Lost to interruptions', value: `${lostShare} %`, note: `${hoursText(total.lostCoreHours)} core-hours` },
    ].filter((figure) => figure !== false),
  );

  const bars = $derived(barsOf(days, days.rows));
  const stepDays = $derived(Math.max(...bars.map(({ from, to }) => (to - from) / DAY_MS)));
  const per = $derived(stepDays === 1 ? 'per day' : stepDays === 7 ? 'per week' : `per ${stepDays / 7} weeks`);
</script>

<FigureBand {figures} />
{#if bars.length > 1}
  <div class="charts">
    {#if hasCores}
      <UsageChart title="Core-hours {per}" {bars} format={hoursText} series={[
        { label: 'delivered', colour: 'var(--verdigris)', value: (day) => day.coreHours },
        { label: 'lost', colour: 'var(--copper)', value: (day) => day.lostCoreHours },
      ]} />
    {/if}
    {#if hasGpus}
      <UsageChart title="GPU-hours {per}" {bars} format={hoursText} series={[
        { label: 'delivered', colour: 'var(--verdigris)', value: (day) => day.gpuHours },
        { label: 'lost', colour: 'var(--copper)', value: (day) => day.lostGpuHours },
      ]} />
    {/if}
    {#if hasTokens}
      <UsageChart title="Tokens {per}" {bars} format={count} series={[
        { label: 'prompt', colour: 'var(--line-strong)', value: (day) => day.promptTokens },
        { label: 'completion', colour: 'var(--sky)', value: (day) => day.completionTokens },
      ]} />
    {/if}
  </div>
{/if}

<style>
  .charts {
    gap: var(--sp-5) var(--sp-6);
  }
</style>
