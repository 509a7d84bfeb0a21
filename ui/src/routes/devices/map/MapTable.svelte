<script lang="ts">
  import type { MapCell, MapDevice } from '#contract/api/cluster-map.ts';

  import { deviceHref } from '../../../app/links.ts';
  import Button from '../../../parts/Button.svelte';
  import Cell from '../../../parts/Cell.svelte';
  import { STATUS_GLYPHS } from '../../../parts/device-glyphs.ts';
  import { count, orDash } from '../../../parts/format.ts';
  import { formatReading, type Metric, rankByMetric } from './colourings.ts';

  /** The devices of the map that match its filters, ranked by the chosen metric. */
  interface Props {
    devices: readonly MapDevice[];
    cells: readonly MapCell[];
    shown: readonly number[];
    metric: Metric | null;
    metrics: readonly Metric[];
    hasSites: boolean;
    selected: ReadonlySet<string>;
    onselect: ((indexes: readonly number[], on: boolean) => void) | null;
  }
  const { devices, cells, shown, metric, metrics, hasSites, selected, onselect }: Props = $props();

  const PAGE_ROWS = 20;
  let limit = $state(PAGE_ROWS);
  /** The ranking changes every second, so it is frozen while the pointer or the focus is on a row. */
  let frozen = $state.raw<readonly number[] | null>(null);
  const rows = $derived(frozen ?? (metric === null ? shown : rankByMetric(shown, cells, metric)).slice(0, limit));
  const freeze = (): void => void (frozen = metric === null ? null : rows);
  const thaw = (): void => void (frozen = null);
</script>

<table class="data-table" aria-label="Devices on the map">
  <thead>
    <tr>
      {#if onselect}<th scope="col" class="pick"><span class="hidden">Selected</span></th>{/if}
      <th scope="col" class="name">Device</th>
      {#if hasSites}<th scope="col" class="desktop-only">Site</th>{/if}
      <th scope="col">State</th>
      {#each metrics as one (one.label)}
        <th scope="col" class={['n', { 'desktop-only': one !== metric }]} aria-sort={one === metric ? (one.ascending ? 'ascending' : 'descending') : undefined}>{one.label}</th>
      {/each}
    </tr>
  </thead>
  <tbody onpointerenter={freeze} onpointerleave={thaw} onfocusin={freeze} onfocusout={thaw}>
    <!-- Not keyed: updating the text of twenty rows is cheaper than replacing them. -->
    {#each rows as index}
      {const [id, name, site] = $derived(devices[index] ?? ['', '', null])}
      {const cell = $derived(cells[index])}
      {#if cell}
        <tr>
          {#if onselect}<td class="pick"><label><input type="checkbox" aria-label="Select {name}" checked={selected.has(id)} onchange={(event) => onselect([index], event.currentTarget.checked)} /></label></td>{/if}
          <th scope="row"><a href={deviceHref(id)}>{name}</a></th>
          {#if hasSites}<td class="desktop-only">{orDash(site)}</td>{/if}
          <td><Cell kind={STATUS_GLYPHS[cell.status]} />{cell.status}{#if cell.quarantined}<span>, quarantined</span>{/if}</td>
          {#each metrics as one (one.label)}<td class={['n', { 'desktop-only': one !== metric }]}>{formatReading(one, cell)}</td>{/each}
        </tr>
      {/if}
    {/each}
  </tbody>
</table>
{#if shown.length > limit}
  <p class="toolbar"><span class="quiet">{count(limit)} of {count(shown.length)} devices</span><Button onclick={() => (limit += 5 * PAGE_ROWS)}>Show more</Button></p>
{/if}

<style>
  .name {
    width: 22%;
  }
  .pick {
    width: 32px;
    padding: 0;
  }
  label {
    display: grid;
    place-items: center;
    height: 32px;
  }
  a {
    font-weight: 560;
    text-decoration: none;
  }
  a:hover {
    text-decoration: underline;
  }
  [aria-sort] {
    color: var(--ink);
  }
  @media (max-width: 640px) {
    .name {
      width: 38%;
    }
    th,
    td {
      padding: 0 var(--sp-1);
    }
  }
</style>
