<script lang="ts">
  import type { ResourceUse } from '#contract/api/history.ts';

  import HistoryChart from '../routes/overview/HistoryChart.svelte';

  /** The CPU and memory use of a device or of an attempt. `cpu` is the title of the first chart. */
  const { use, cpu, cpuUnit = 'cores' }: { use: ResourceUse; cpu: string; cpuUnit?: string } = $props();
  const unit = $derived(use.memoryBytes.some((bytes) => bytes > 2 ** 31) ? 'GiB' : 'MiB');
  const series = $derived({ cores: use.cores, memory: use.memoryBytes.map((bytes) => bytes / 2 ** (unit === 'GiB' ? 30 : 20)) });
  const cpuChart = $derived({ title: cpu, lines: [{ series: 'cores', label: cpuUnit, colour: 'cobalt', filled: true }] } as const);
  const memoryChart = $derived({ title: 'Memory', lines: [{ series: 'memory', label: unit, colour: 'sky', filled: true }] } as const);
</script>

{#await import('./time-plot.ts') then { createTimePlot: create }}
  <div class="charts">
    {#if use.cores.some((cores) => cores !== null)}<HistoryChart chart={cpuChart} times={use.times} {series} {create} />{/if}
    {#if use.times.length > 0}<HistoryChart chart={memoryChart} times={use.times} {series} {create} />{/if}
  </div>
{/await}

<style>
  .charts {
    margin-top: var(--sp-2);
  }
</style>
