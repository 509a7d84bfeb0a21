<script lang="ts">
  import type { GpuSummary } from '#contract/api/live.ts';

  import { bytes } from '../../parts/format.ts';
  import Section from '../../parts/Section.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import { withUnit } from './device-labels.ts';

  /** `jobBytes[i]` is the memory of GPU i that is reserved for attempts; it is missing for a device that is not connected. */
  const { gpus, jobBytes }: { gpus: readonly GpuSummary[]; jobBytes: readonly number[] } = $props();
</script>

{#snippet memory(label: string, amount: number | null, total: number)}
  <Column name={label}>{bytes(amount)}{#if amount !== null && total > 0}<i><i style:transform="scaleX({Math.min(1, amount / total)})"></i></i>{/if}</Column>
{/snippet}

<Section title="GPUs" hint="claimed: reserved for the grid’s jobs and models; used: measured, over all programs">
  <DataTable rows={gpus}>
    {#snippet columns(gpu, index)}
      {const forJobs = $derived(jobBytes[index])}
      <Column name="GPU" kind="header" width="28%">{index}: {gpu.name}</Column>
      <Column name="Memory">{bytes(gpu.memoryBytes)}{#if gpu.unified}<span>&nbsp;shared</span>{/if}</Column>
      {@render memory('Claimed', forJobs === undefined ? null : forJobs + gpu.modelBytes, gpu.memoryBytes)}
      {@render memory('Used', gpu.usedBytes, gpu.memoryBytes)}
      <Column name="Temperature">{withUnit(gpu.celsius, '°C')}</Column>
      <Column name="Power">{withUnit(gpu.watts, 'W')}</Column>
    {/snippet}
  </DataTable>
  {#each gpus as gpu, index (index)}
    {#if gpu.notOffered !== undefined}<p class="quiet">GPU {index} is not offered: <Sentence text={gpu.notOffered} isFragment isVerbatim /></p>{/if}
    {#if gpu.unused !== null}<p class="quiet">GPU {index} runs no models: <Sentence text={gpu.unused} isFragment isVerbatim /></p>{/if}
  {/each}
</Section>

<style>
  i {
    display: block;
    max-width: 160px;
    height: 4px;
    background: var(--line);
  }
  i i {
    background: var(--sky);
    transform-origin: left;
  }
  p {
    margin-top: var(--sp-2);
  }
</style>
