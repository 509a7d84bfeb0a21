<script lang="ts">
  import { DEVICE_STATUSES, type DeviceStatus, type FleetTotals } from '#contract/api/device-status.ts';

  import Cell from '../../parts/Cell.svelte';
  import { DEVICE_KINDS, STATUS_GLYPHS, STATUS_ORDER } from '../../parts/device-glyphs.ts';
  import { bytes, count, counted } from '../../parts/format.ts';
  import SegmentBar from '../../parts/SegmentBar.svelte';

  /** The totals of the fleet. Each status in the legend links to the devices that have it. */
  const { totals }: { totals: FleetTotals } = $props();
  const href = (status: DeviceStatus): string => `/devices?${new URLSearchParams({ status }).toString()}`;

  const statuses = $derived(
    STATUS_ORDER.map((status) => ({ status, devices: totals.statuses[DEVICE_STATUSES.indexOf(status)] ?? 0 })).filter(
      ({ status, devices }) => status !== 'revoked' && devices > 0,
    ),
  );
  const segments = $derived(
    DEVICE_KINDS.map((kind) => ({ kind, cells: statuses.reduce((sum, one) => sum + (STATUS_GLYPHS[one.status] === kind ? one.devices : 0), 0) })).filter(({ cells }) => cells > 0),
  );
  const label = $derived(`Devices: ${statuses.map(({ status, devices }) => `${count(devices)} ${status}`).join(', ')}`);
</script>

{#snippet meter(part: number, whole: number)}
  <i class="meter"><i style:transform="scaleX({whole === 0 ? 0 : Math.min(1, part / whole)})"></i></i>
{/snippet}

<dl class="caption">
  <div class="devices">
    <dt>Devices</dt>
    <dd><b>{count(totals.connected)}</b> of {count(totals.devices)} connected</dd>
    <dd><SegmentBar slim {segments} {label} /></dd>
    <dd class="legend flow">
      {#each statuses as { status, devices } (status)}
        <a href={href(status)}><Cell kind={STATUS_GLYPHS[status]} />{status} <strong>{count(devices)}</strong></a>
      {/each}
    </dd>
  </div>
  <div>
    <dt>Slots in use</dt>
    <dd><b>{count(totals.running)}</b> of {count(totals.slots)}</dd>
    <dd>{@render meter(totals.running, totals.slots)}</dd>
  </div>
  <div>
    <dt>Cores</dt>
    <dd><b>{count(totals.cores)}</b></dd>
    <dd>{bytes(totals.memoryBytes)} of memory</dd>
  </div>
  {#if totals.gpus > 0}
    <div>
      <dt>GPU memory</dt>
      {#if totals.gpuMeasuredBytes === 0}
        <dd><b>{bytes(totals.gpuBytes)}</b></dd>
      {:else}
        <dd><b>{bytes(totals.gpuUsedBytes)}</b> of {bytes(totals.gpuMeasuredBytes)} used</dd>
        <dd>{@render meter(totals.gpuUsedBytes, totals.gpuMeasuredBytes)}</dd>
      {/if}
      <dd>
        {counted(totals.gpus, 'GPU')}{totals.gpuWatts === null ? '' : `, ${count(totals.gpuWatts)} W`}{#if totals.gpuMeasuredBytes > 0 && totals.gpuMeasuredBytes < totals.gpuBytes}; {bytes(totals.gpuBytes - totals.gpuMeasuredBytes)} more without a reading{/if}
      </dd>
    </div>
  {/if}
</dl>

<style>
  dl {
    display: grid;
    grid-template-columns: minmax(0, 2fr);
    grid-auto-columns: minmax(0, 1fr);
    grid-auto-flow: column;
    background: var(--raise);
    border: 1px solid var(--line);
    border-radius: var(--r-2);
  }
  div {
    display: grid;
    align-content: start;
    gap: var(--sp-1);
    padding: var(--sp-3) var(--sp-4) var(--sp-4);
  }
  div + div {
    border-left: 1px solid var(--line);
  }
  b {
    margin-right: 3px;
    color: var(--ink);
    font-size: var(--fs-5);
    font-stretch: 106%;
    letter-spacing: -0.01em;
    line-height: 1.2;
  }
  .meter {
    display: block;
    height: 8px;
    background: var(--line);
  }
  .meter i {
    display: block;
    height: 100%;
    background: var(--copper);
    transform-origin: left;
    transition: transform 120ms var(--ease);
  }
  .legend {
    gap: 0 var(--sp-4);
  }
  .legend a:hover {
    color: var(--ink);
    text-decoration: underline;
  }
  .legend a {
    display: inline-flex;
    min-height: 24px;
    text-decoration: none;
    align-items: center;
    gap: 6px;
  }
  strong {
    color: var(--ink);
  }
  @media (max-width: 860px) {
    dl {
      grid-template-columns: repeat(2, minmax(0, 1fr));
      grid-auto-flow: row;
    }
    div + div {
      border-top: 1px solid var(--line);
    }
    .devices,
    /* Alone in its row. */
    div:last-child:nth-child(even) {
      grid-column: 1 / -1;
    }
    div:nth-child(even) {
      border-left: 0;
    }
    b {
      font-size: var(--fs-4);
    }
  }
</style>
