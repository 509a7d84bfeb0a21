<script lang="ts">
  import type { Snippet } from 'svelte';

  import type { MapCell, MapDevice } from '#contract/api/cluster-map.ts';

  import { useMay } from '../../../app/context.ts';
  import { useQuery } from '../../../app/query.svelte.ts';
  import Button from '../../../parts/Button.svelte';
  import Chips from '../../../parts/Chips.svelte';
  import CsvButton from '../../../parts/CsvButton.svelte';
  import { count } from '../../../parts/format.ts';
  import { matchesSearch } from '../../../parts/search.ts';
  import { DEVICE_QUERY, NO_FILTERS } from '../device-query.ts';
  import BulkDrain from './BulkDrain.svelte';
  import ClusterMap from './ClusterMap.svelte';
  import { COLOURINGS, METRICS } from './colourings.ts';
  import type { groupBySite } from './map-layout.ts';
  import MapLegend from './MapLegend.svelte';
  import MapTable from './MapTable.svelte';

  /** One cell per device, coloured by a reading, and the devices ranked by it. */
  interface Props {
    devices: readonly MapDevice[];
    cells: readonly MapCell[];
    allSites: ReturnType<typeof groupBySite>;
    total: number;
    filters: Snippet;
  }
  const { devices, cells, allSites, total, filters }: Props = $props();
  const query = useQuery(DEVICE_QUERY);
  const { colour, status, site, find, marked } = $derived(query.current);
  const may = useMay();
  let selected = $state.raw<ReadonlySet<string>>(new Set());

  /** A reading that no device reports is left out. The coordinator sends reputations only to admins. */
  const colourings = $derived(
    COLOURINGS.filter((one) => one === 'state' || one === colour || cells.some((cell) => METRICS[one].value(cell) !== null || METRICS[one].mark?.applies(cell))),
  );
  const metrics = $derived(colourings.flatMap((one) => (one === 'state' ? [] : METRICS[one])));
  const metric = $derived(colour === 'state' ? null : METRICS[colour]);

  const sites = $derived(site === '' ? allSites : allSites.filter((group) => group.site === site));
  const listed = $derived(sites.flatMap(({ members }) => members));
  const found = $derived(find === '' ? null : devices.map((device) => matchesSearch(find, device)));
  const matches = $derived.by(() => {
    const known = cells;
    const named = found;
    const wanted = status;
    const mark = marked ? metric?.mark : undefined;
    return (index: number): boolean => {
      const cell = known[index];
      if (cell === undefined || named?.[index] === false) return false;
      return (wanted === 'all' || cell.status === wanted) && (mark?.applies(cell) ?? true);
    };
  });
  const isFiltered = $derived(status !== 'all' || find !== '' || marked);
  const shown = $derived(isFiltered ? listed.filter(matches) : listed);

  function select(indexes: readonly number[], on: boolean): void {
    const ids = new Set(indexes.flatMap((index) => devices[index]?.[0] ?? []));
    selected = new Set(on ? [...selected, ...ids] : [...selected].filter((id) => !ids.has(id)));
  }
  const onselect = $derived(may('POST /api/devices/:id/drain') ? select : null);
  const csvColumns = $derived({
    id: (index: number) => devices[index]?.[0],
    name: (index: number) => devices[index]?.[1],
    site: (index: number) => devices[index]?.[2],
    state: (index: number) => cells[index]?.status,
    ...Object.fromEntries(metrics.map(({ label, unit, value }) => [`${label} (${unit})`, (index: number) => cells[index] && value(cells[index])])),
  });
</script>

<div class="toolbar">
  {@render filters()}
  <div class="end">
    {#if metric}<MapLegend {metric} markHref={query.href({ marked: !marked })} isMarkChosen={marked} />{/if}
    <Chips label="Colour by" chips={colourings.map((value) => ({ value, text: value === 'state' ? 'State' : METRICS[value].label, count: null }))} chosen={colour} href={(value) => query.href({ colour: value, marked: false })} />
  </div>
</div>
<section aria-label="Map">
  <h2 class="hidden">Map</h2>
  <ClusterMap {devices} {cells} {sites} {metric} {matches} {selected} {onselect} siteHref={(one) => query.href({ site: one === site ? '' : one })} />
</section>
<div class="toolbar">
  <p>{#if isFiltered || site !== ''}{count(shown.length)} of {count(total)} devices match. <a href={query.href(NO_FILTERS)}>Clear filters</a>{/if}</p>
  <div class="end">
    {#if onselect}
      <span role="status">{selected.size > 0 ? `${count(selected.size)} selected` : ''}</span>
      <BulkDrain {devices} {cells} {selected} ondone={(ids) => (selected = new Set([...selected].filter((id) => !ids.has(id))))} />
      <!-- One button for both, so that it keeps the focus. -->
      <Button onclick={() => (selected.size > 0 ? (selected = new Set()) : select(shown, true))}>{selected.size > 0 ? 'Clear selection' : `Select all ${count(shown.length)}`}</Button>
    {/if}
    <CsvButton name="cluster" columns={csvColumns} rows={() => shown} />
  </div>
</div>
{#if shown.length > 0}<MapTable {devices} {cells} {shown} {metric} {metrics} {selected} {onselect} hasSites={allSites.length > 1} />{/if}

<style>
  .end {
    max-width: 100%;
    column-gap: var(--sp-3);
  }
</style>
