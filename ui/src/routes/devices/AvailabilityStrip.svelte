<script lang="ts">
  import type { DeviceStatus } from '#contract/api/device-status.ts';
  import type { DeviceAvailability } from '#contract/api/history.ts';

  import { useNow } from '../../app/context.ts';
  import Cell from '../../parts/Cell.svelte';
  import { STATUS_GLYPHS, STATUS_ORDER } from '../../parts/device-glyphs.ts';
  import { clock, duration } from '../../parts/format.ts';

  /** The last 24 hours of a device as a strip, with the time in each status and the periods in which it took no work. */
  const { spans }: DeviceAvailability = $props();
  const now = useNow();

  type Span = DeviceAvailability['spans'][number];
  const MAX_LISTED = 50;
  const TICKS = [24, 18, 12, 6];

  const timeIn = (status: DeviceStatus | null): number => spans.reduce((sum, span) => sum + (span.status === status ? span.to - span.from : 0), 0);
  const times = $derived(STATUS_ORDER.map((status) => ({ status, ms: timeIn(status) })).filter(({ ms }) => ms > 0));
  const unavailable = $derived(spans.filter(({ status }) => status !== null && status !== 'idle' && status !== 'busy').toReversed());
  const describe = ({ from, to, status }: Span): string => `${status ?? 'not recorded'} from ${clock(from, now.current)} for ${duration(to - from)}`;
</script>

<div class="strip" role="img" aria-label="Availability: {times.map(({ status, ms }) => `${duration(ms)} ${status}`).join(', ')}">
  {#each spans as span (span.to)}<i class="fill {span.status === null ? 'unknown' : STATUS_GLYPHS[span.status]}" style:flex-grow={span.to - span.from} title={describe(span)}></i>{/each}
</div>
<p class="ticks" aria-hidden="true">{#each TICKS as hours (hours)}<span>{hours} h ago</span>{/each}</p>
<ul class="flow caption cell-legend" aria-label="Time by status">
  {#each times as { status, ms } (status)}<li><Cell kind={STATUS_GLYPHS[status]} />{status} <b>{duration(ms)}</b></li>{/each}
  {#if timeIn(null) > 0}<li><i class="unknown"></i>not recorded <b>{duration(timeIn(null))}</b></li>{/if}
</ul>
{#if unavailable.length > 0}
  <details class="caption">
    <summary>Why it took no work</summary>
    <ul>
      {#each unavailable.slice(0, MAX_LISTED) as span (span.to)}<li>{describe(span)}</li>{/each}
      {#if unavailable.length > MAX_LISTED}<li>and {unavailable.length - MAX_LISTED} earlier periods</li>{/if}
    </ul>
  </details>
{/if}

<style>
  .strip {
    display: flex;
    height: 24px;
    overflow: hidden;
  }
  .strip i {
    flex: 1 1 0;
  }
  .strip i:last-child {
    min-width: 3px;
  }
  .blocked {
    box-shadow: inset 0 0 0 1px var(--ink-3);
  }
  .unknown {
    border-bottom: 1px dashed var(--ink-3);
  }
  .ticks {
    display: grid;
    grid-template-columns: repeat(4, 1fr);
    margin-top: var(--sp-1);
    color: var(--ink-3);
    font-size: var(--fs-0);
  }
  .ticks span {
    padding-left: var(--sp-1);
    border-left: 1px solid var(--line-strong);
  }
  .cell-legend,
  details {
    margin-top: var(--sp-3);
  }
  .cell-legend i {
    width: 10px;
    height: 10px;
  }
  b {
    color: var(--ink);
  }
  summary {
    width: fit-content;
    padding: var(--sp-1) 0;
  }
</style>
