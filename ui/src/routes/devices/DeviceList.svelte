<script lang="ts">
  import type { Snippet } from 'svelte';

  import { loadShare, statusOf } from '#contract/api/device-status.ts';
  import type { DeviceSummary } from '#contract/api/live.ts';

  import { useSession } from '../../app/context.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import { type CsvColumns, csvTime } from '../../parts/csv.ts';
  import CsvButton from '../../parts/CsvButton.svelte';
  import { matchesSearch, noMatchText } from '../../parts/search.ts';
  import Problem from '../../parts/Problem.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import { windowRows } from '../../parts/window-rows.ts';
  import { deviceOrder, type DeviceSort } from './device-order.ts';
  import { DEVICE_QUERY } from './device-query.ts';
  import DeviceRow from './DeviceRow.svelte';
  import { NO_SITE } from './map/map-layout.ts';

  /** All devices. Only the visible rows are in the document. */
  const { filters }: { filters: Snippet } = $props();
  const query = useQuery(DEVICE_QUERY);
  const { status, site, sort, desc: descending, find } = $derived(query.current);
  const session = useSession();
  const list = reactive(session.devices.view);

  const ROW_PX = 35;
  const rows = $derived(list.current.rows);
  /** Columns that are empty for the whole fleet are left out. */
  const has = $derived({
    site: rows.some(({ site }) => site !== undefined),
    pools: rows.some(({ pools }) => pools !== undefined),
    trusted: rows.some(({ trusted }) => trusted === true),
    gpus: rows.some(({ gpus }) => gpus.length > 0),
    models: rows.some(({ models }) => models.some(({ state }) => state !== 'offered')),
  });
  interface Column {
    readonly name: string;
    /** The columns without one share the remaining width. */
    readonly width?: string;
    readonly sort?: DeviceSort;
    readonly number?: boolean;
    /** Only for screen readers. */
    readonly hidden?: boolean;
    /** Hides it in narrow windows. */
    readonly className?: 'desktop-only' | 'wide';
  }
  const columns = $derived<readonly Column[]>([
    { name: 'Device', sort: 'name' },
    ...(has.site ? ([{ name: 'Site', width: '96px', className: 'desktop-only' }] as const) : []),
    ...(has.pools ? ([{ name: 'Pools', width: '96px', className: 'desktop-only' }] as const) : []),
    ...(has.trusted ? ([{ name: 'Trusted', width: '72px', className: 'desktop-only' }] as const) : []),
    { name: 'State', sort: 'state', width: 'var(--state-width)' },
    { name: 'System', width: '122px', className: 'desktop-only' },
    { name: 'Cores', number: true, width: '62px', className: 'desktop-only' },
    { name: 'Memory', sort: 'memory', number: true, width: '84px', className: 'desktop-only' },
    ...(has.gpus ? ([{ name: 'GPUs', sort: 'gpus', className: 'desktop-only' }] as const) : []),
    { name: 'Running', sort: 'running', number: true, width: '90px' },
    { name: 'Load average', sort: 'load', number: true, width: '120px', className: 'desktop-only' },
    { name: 'Load as a bar', hidden: true, width: '64px', className: 'desktop-only' },
    ...(has.models ? ([{ name: 'Models', className: 'desktop-only' }] as const) : []),
    { name: 'Last seen', sort: 'seen', number: true, width: '116px', className: 'wide' },
    { name: 'Fingerprint', width: '158px', className: 'wide' },
  ]);

  let body = $state<HTMLElement>();
  let scrolled = $state(0);
  let seen = $state(window.innerHeight);

  const found = $derived(rows.filter((device) => matchesSearch(find, [device.name, device.id, device.site, device.fingerprint, ...(device.pools ?? [])])));
  const isChosen = (device: DeviceSummary): boolean => (status === 'all' || statusOf(device) === status) && (site === '' || (device.site ?? NO_SITE) === site);
  const shown = $derived(found.filter(isChosen).sort(deviceOrder(sort, descending)));
  const view = $derived(windowRows({ count: shown.length, rowHeight: ROW_PX, scrolled, seen }));
  const known = $derived(list.current.phase === 'live' || list.current.phase === 'stale');

  const CSV_COLUMNS: CsvColumns<DeviceSummary> = {
    ...Object.fromEntries((['id', 'name', 'site', 'os', 'arch', 'cores', 'memoryBytes', 'slots', 'running', 'agentVersion'] as const).map((field) => [field, (device: DeviceSummary) => device[field]])),
    state: statusOf,
    load: loadShare,
    gpus: (device) => device.gpus.map(({ name }) => name).join(', '),
    lastSeenAt: (device) => csvTime(device.lastSeenAt),
    pools: (device) => device.pools?.join(', '),
    trusted: (device) => (device.trusted === true ? 'yes' : 'no'),
  };

  function measure(): void {
    if (body) scrolled = -body.getBoundingClientRect().top;
    seen = window.innerHeight;
  }
  $effect(() => {
    void shown.length;
    measure();
  });
  const sortHref = (column: DeviceSort): string => query.href({ sort: column, desc: column === sort && !descending });
</script>

<svelte:window onscroll={measure} onresize={measure} />

<div class="toolbar">
  {@render filters()}
  <div class="end"><CsvButton name="devices" columns={CSV_COLUMNS} rows={() => shown} /></div>
</div>
{#if list.current.problem}
  <Problem problem={list.current.problem} title="The list of devices could not be read." again={list.current.phase !== 'failed'} />
{/if}
{#if list.current.phase === 'loading'}
  <Skeleton label="The list of devices is loading" />
{:else if known && shown.length === 0}
  <p class="quiet">No device {find === '' && status === 'all' ? 'matches' : noMatchText(find, status === 'all' ? null : status)}.</p>
{:else if known}
  <!-- svelte-ignore a11y_no_noninteractive_tabindex -- a region that scrolls sideways needs the keyboard too -->
  <div class="scroll" role="region" aria-label="Devices" tabindex="0">
    <table class="data-table" style:--columns={columns.filter(({ className }) => className !== 'wide').length} aria-rowcount={shown.length + 1}>
      <thead>
        <tr>
          {#each columns as column (column.name)}
            <th scope="col" class={[column.className, { n: column.number }]} style:width={column.width} aria-sort={column.sort === sort ? (descending ? 'descending' : 'ascending') : undefined}>
              {#if column.sort}
                <a href={sortHref(column.sort)}>{column.name}{#if column.sort === sort}<span aria-hidden="true">&nbsp;{descending ? '↓' : '↑'}</span>{/if}</a>
              {:else}
                <span class={{ hidden: column.hidden }}>{column.name}</span>
              {/if}
            </th>
          {/each}
        </tr>
      </thead>
      <tbody bind:this={body}>
        {#if view.above > 0}<tr aria-hidden="true" style:height="{view.above}px"></tr>{/if}
        {#each shown.slice(view.from, view.to) as device (device.id)}<DeviceRow {device} {has} />{/each}
        {#if view.below > 0}<tr aria-hidden="true" style:height="{view.below}px"></tr>{/if}
      </tbody>
    </table>
  </div>
{/if}

<style>
  .scroll {
    --state-width: 148px;
    overflow-x: auto;
  }
  table {
    min-width: calc(var(--columns) * 104px);
  }
  @media (max-width: 640px) {
    .scroll {
      --state-width: 112px;
    }
    table {
      min-width: 0;
    }
  }
</style>
