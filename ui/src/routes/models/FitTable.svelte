<script lang="ts">
  import type { Snippet } from 'svelte';

  import type { DeviceFit, FitKind, ModelFit } from '#contract/inference/model-fit.ts';

  import { deviceHref } from '../../app/links.ts';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import { bytes, count, counted, DASH } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import { needsText, speedText, stageText, type StateLabel } from './model-state.ts';

  /** How a model fits the connected devices. `action` fills the last cell of a row. */
  const { fit, action }: { fit: ModelFit; action?: Snippet<[device: DeviceFit]> | undefined } = $props();
  const FIRST_ROWS = 8;
  const FITS: Readonly<Record<FitKind, StateLabel>> = {
    gpu: { kind: 'agreed', text: 'GPU' },
    offload: { kind: 'voting', text: 'GPU and main memory' },
    memory: { kind: 'idle', text: 'main memory' },
    none: { kind: 'blocked', text: 'too small' },
  };
  let showsAll = $state(false);

  const fitting = $derived(fit.counts.gpu + fit.counts.offload + fit.counts.memory);
  const total = $derived(fitting + fit.counts.none);
</script>

<div class="stack">
  <Notice tone={fitting > 0 || fit.split?.stages ? 'good' : 'warn'}>
    <p>
      {#if total === 0}<b>No connected device serves models.</b>
      {:else if fitting === 0 && fit.split?.stages}<b>It fits no single device, but {count(fit.split.stages.length)} together.</b>
      {:else if fitting === 0}<b>It fits on no connected device.</b> Try a smaller context or quantization.
      {:else}<b>It fits on {count(fitting)} of {counted(total, 'device')}</b>{fit.counts.gpu > 0 ? `, on ${count(fit.counts.gpu)} entirely in GPU memory.` : '.'}{/if}
    </p>
    <p>It needs about {needsText(fit)} with a context of {counted(fit.contextSize, 'token')}.</p>
    {#if fit.split?.stages}
      <p>Split by layers, it would generate about {speedText(fit.split.expectedTokensPerSecond)} tokens per second:</p>
      <ol>
        {#each fit.split.stages as stage (stage.device)}<li><a href={deviceHref(stage.device)}>{stage.name}</a>: {stageText(stage)}</li>{/each}
      </ol>
    {:else if fit.split && total > 1}
      <p>There is no plan for a split: {fit.split.reason}.</p>
    {/if}
  </Notice>
  {#if fit.devices.length > 0}
    <DataTable rows={showsAll ? fit.devices : fit.devices.slice(0, FIRST_ROWS)}>
      {#snippet columns(device)}
        <Column name="Device" kind="header"><a href={deviceHref(device.device)}>{device.name}</a></Column>
        <Column name="Fit"><Cell kind={FITS[device.fit].kind} />{FITS[device.fit].text}</Column>
        <Column name="Memory" kind="number" width="120px">{bytes(device.memoryBytes)}</Column>
        <Column name="GPU memory" kind="number" width="120px">{device.gpuBytes === 0 ? DASH : bytes(device.gpuBytes)}</Column>
        {#if action}<Column name="Action" kind="actions" width="120px">{@render action(device)}</Column>{/if}
      {/snippet}
    </DataTable>
    {#if fit.devices.length > FIRST_ROWS}
      <p><Button onclick={() => (showsAll = !showsAll)}>{showsAll ? 'Show fewer' : `Show the best ${count(fit.devices.length)}`}</Button></p>
    {/if}
  {/if}
</div>
