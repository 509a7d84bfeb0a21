<script lang="ts">
  import Cell from '../../../parts/Cell.svelte';
  import { type Metric, RAMP_STEPS, rampColour } from './colourings.ts';

  /** What the colours of a metric mean. `markHref` toggles the filter for its marked devices. */
  const { metric, markHref, isMarkChosen }: { metric: Metric; markHref: string; isMarkChosen: boolean } = $props();
</script>

<ul class="flow caption cell-legend" aria-label="Legend">
  <li>
    {metric.from}
    <span aria-hidden="true">{#each { length: RAMP_STEPS }, step}<i style:background={rampColour(step, 'var(--line)', `var(--${metric.colour})`)}></i>{/each}</span>
    <span class="hidden">to</span>
    {metric.to} {metric.unit}
  </li>
  {#if metric.mark}<li><a href={markHref} aria-current={isMarkChosen ? 'true' : undefined}><Cell kind={metric.mark.kind} />{metric.mark.label}</a></li>{/if}
  <li><Cell kind="blocked" />unknown</li>
</ul>

<style>
  a,
  span {
    display: flex;
    align-items: center;
  }
  li,
  a {
    gap: 6px;
    min-height: 24px;
  }
  [aria-current] {
    color: var(--ink);
    font-weight: 600;
  }
  i {
    width: 8px;
    height: 10px;
  }
</style>
