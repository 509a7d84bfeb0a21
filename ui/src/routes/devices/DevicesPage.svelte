<script lang="ts">
  import { untrack } from 'svelte';

  import { DEVICE_STATUSES } from '#contract/api/device-status.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import { clusterMapOf } from '../../live/cluster-map.ts';
  import { isTransient } from '../../live/problem.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import Chips from '../../parts/Chips.svelte';
  import { STATUS_GLYPHS, STATUS_ORDER } from '../../parts/device-glyphs.ts';
  import Empty from '../../parts/Empty.svelte';
  import FindField from '../../parts/FindField.svelte';
  import { count } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import AddMachineButton from './add/AddMachineButton.svelte';
  import { DEVICE_QUERY } from './device-query.ts';
  import DeviceList from './DeviceList.svelte';
  import { groupBySite } from './map/map-layout.ts';
  import MapView from './map/MapView.svelte';

  /** All devices, as a list or as a map. Only the list loads their full records. */
  const query = useQuery(DEVICE_QUERY);
  const { view, status, site, find } = $derived(query.current);
  const session = useSession();
  const may = useMay();
  const map = reactive(clusterMapOf(session));
  const { devices, cells, totals, isLoaded, problem } = $derived(map.current);

  const VIEWS = [{ value: 'list', text: 'List', count: null }, { value: 'map', text: 'Map', count: null }] as const;
  const revoked = $derived(totals.statuses[DEVICE_STATUSES.indexOf('revoked')] ?? 0);
  /** Sorting 10,000 names is too slow for each update, and only a revocation changes which devices are on the map. */
  const sites = $derived.by(() => {
    void revoked;
    const known = untrack(() => cells);
    return groupBySite(devices, (index) => known[index]?.status !== 'revoked');
  });
  const statuses = $derived([
    { value: 'all' as const, text: 'All', count: totals.devices + (view === 'list' ? revoked : 0) },
    ...STATUS_ORDER.map((value) => ({ value, text: value, kind: STATUS_GLYPHS[value], count: totals.statuses[DEVICE_STATUSES.indexOf(value)] ?? 0 })).filter(
      (chip) => chip.value === status || (chip.count > 0 && (chip.value !== 'revoked' || view === 'list')),
    ),
  ]);
</script>

<div class="page">
  <header class="toolbar">
    <h1 tabindex="-1">Devices</h1>
    {#if devices.length > 0}
      <Chips label="View" chips={VIEWS} chosen={view} href={(value) => query.href({ view: value })} />
      {#if sites.length > 1}
        <select class="filter-select" aria-label="Site" value={site} onchange={(event) => query.set({ site: event.currentTarget.value }, 'push')}>
          <option value="">All sites</option>
          {#each sites as group (group.site)}<option value={group.site}>{group.label} ({count(group.members.length)})</option>{/each}
        </select>
      {/if}
      <FindField label="Find a device" value={find} onfind={(words) => query.set({ find: words })} />
    {/if}
    <div class="end"><AddMachineButton /></div>
  </header>

  {#if problem}<Problem {problem} title="The devices could not be read." again={isTransient(problem)} />{/if}
  {#if !isLoaded}
    {#if problem === null}<Skeleton label="The devices are loading" />{/if}
  {:else if devices.length === 0}
    <Empty title="No devices yet" {session} commands={may('POST /api/tokens') ? ['corpgrid tokens create'] : []}>
      A device is a machine that has joined the grid. {may('POST /api/tokens') ? 'Add machine gives you a line to run there, and so does the CLI:' : 'An administrator can add one.'}
    </Empty>
  {:else}
    {#snippet filters()}<Chips label="Devices by state" chips={statuses} chosen={status} href={(value) => query.href({ status: value })} />{/snippet}
    {#if view === 'map'}<MapView {devices} {cells} allSites={sites} total={totals.devices} {filters} />{:else}<DeviceList {filters} />{/if}
  {/if}
</div>

<style>
  .page {
    gap: var(--sp-4);
  }
  @media (max-width: 640px) {
    /* Leaves the first line to the heading and its button. */
    h1 {
      flex: 1 1 50%;
    }
  }
</style>
