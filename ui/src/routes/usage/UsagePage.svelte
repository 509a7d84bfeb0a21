<script lang="ts">
  import { dateOf } from '#contract/api/words/usage-words.ts';
  import { dayStart, USAGE_GROUPINGS, type UsageTotals, type UsageTotalsRow } from '#contract/api/usage-totals.ts';

  import { useMay, useNow, useSession } from '../../app/context.ts';
  import { deviceHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Chips from '../../parts/Chips.svelte';
  import type { CsvColumns } from '../../parts/csv.ts';
  import CsvButton from '../../parts/CsvButton.svelte';
  import Empty from '../../parts/Empty.svelte';
  import FindField from '../../parts/FindField.svelte';
  import { shortHash } from '../../parts/format.ts';
  import Modal from '../../parts/Modal.svelte';
  import Problem from '../../parts/Problem.svelte';
  import { matchesSearch } from '../../parts/search.ts';
  import Skeleton from '../../parts/Skeleton.svelte';
  import DeviceHistory from './DeviceHistory.svelte';
  import ModelUsage from './ModelUsage.svelte';
  import { datesPeriod, periodOf, periodText, type Preset, PRESETS } from './periods.ts';
  import PricesForm from './PricesForm.svelte';
  import TotalsTable from './TotalsTable.svelte';
  import { FIGURE_CSV } from './usage-columns.ts';
  import UsageSummary from './UsageSummary.svelte';

  /** What the grid delivered in a period. */
  const { http, key: sessionKey, identity } = useSession();
  const now = useNow();
  const may = useMay();

  const POLL_MS = 30_000;
  const DATE = /^20\d\d-\d\d-\d\d$/;
  const TITLES = { tenant: 'Tenant', key: 'Key', pool: 'Pool', device: 'Device', day: 'Day', model: 'Model' } as const;
  type View = keyof typeof TITLES;
  const VIEWS: readonly View[] = [...USAGE_GROUPINGS, 'model'];
  const presets = Object.keys(PRESETS) as Preset[];

  const query = useQuery({
    period: param.oneOf(presets, '30d'),
    first: param.text(DATE),
    last: param.text(DATE),
    by: param.oneOf<View | ''>(VIEWS, ''),
    tenant: param.text(),
    key: param.text(),
    pool: param.text(),
    device: param.text(),
    find: param.text(),
    prices: param.flag(),
  });
  const { first, last, find, tenant, key, pool, device } = $derived(query.current);
  const view = $derived(query.current.by || 'tenant');
  const today = $derived(dayStart(now.current));
  const ownPeriod = $derived(datesPeriod(first, last));
  const period = $derived(ownPeriod ?? periodOf(query.current.period, today));
  const dates = $derived({ first: first || dateOf(period.from), last: last || dateOf(period.to - 1) });
  const filters = $derived(Object.entries({ tenant, key, pool, device }).filter(([, value]) => value !== ''));
  const selection = $derived({ ...period, ...Object.fromEntries(filters) });

  const days = usePolled(http.usageTotals, () => [{ ...selection, by: 'day' as const }], POLL_MS);
  const grouped = usePolled(http.usageTotals, () => (view === 'day' || view === 'model' ? null : [{ ...selection, by: view }]), POLL_MS);
  const ofDevice = usePolled(http.usageTotals, () => (device === '' ? null : [{ device, by: 'device' as const }]), POLL_MS);
  const deviceName = $derived(ofDevice.value?.rows.find(({ id }) => id === device)?.name ?? shortHash(device));
  const totals = $derived([days.value, grouped.value].find((one) => one?.by === view) ?? null);
  const rows = $derived.by(() => {
    const found = (totals?.rows ?? []).filter((row) => matchesSearch(find, [row.name, row.tenant ?? '']));
    return view === 'day' ? found.reverse() : found;
  });
  const problem = $derived(days.problem ?? (view === 'day' || view === 'model' ? null : grouped.problem));

  /** Usage is stored by key, by pool and by device, but not by two of them. */
  function viewHref(by: View): string {
    const kept = by === 'tenant' || by === 'day' ? { key, pool, device } : by === 'model' ? { key } : { [by]: query.current[by] };
    return query.href({ by, key: '', pool: '', device: '', ...kept, find: '' });
  }

  function rowHref({ name, id, tenant: ofKey = '' }: UsageTotalsRow): string | null {
    if (view === 'day') return query.href({ first: name, last: name, by: 'tenant', find: '' });
    if (view === 'tenant') return query.href({ tenant: name, by: key + pool + device === '' ? 'key' : 'day', find: '' });
    if (view === 'device') return id === undefined ? null : query.href({ device: id, by: 'tenant', find: '' });
    return query.href(view === 'key' ? { key: name, tenant: ofKey, by: 'day', find: '' } : { pool: name, by: 'tenant', find: '' });
  }

  function setDates(changed: typeof dates): void {
    // A date input reports a year while it is still being typed.
    if (DATE.test(changed.first) && DATE.test(changed.last)) query.set({ ...changed, by: view });
  }

  function csvOf({ by, from, to, prices }: UsageTotals): CsvColumns<UsageTotalsRow> {
    return {
      ...(by !== 'day' && { first_day: () => dateOf(from), last_day: () => dateOf(to - 1) }),
      [by]: (row: UsageTotalsRow) => row.name,
      ...(by === 'key' && { tenant: (row: UsageTotalsRow) => row.tenant }),
      ...(by === 'device' && { device_id: (row: UsageTotalsRow) => row.id }),
      ...FIGURE_CSV,
      currency: () => prices?.currency,
    };
  }

  function refresh(): void {
    days.refresh();
    grouped.refresh();
  }
</script>

<div class="page">
  <header class="toolbar">
    <h1 tabindex="-1">Usage</h1>
    <Chips label="Period" chips={presets.map((value) => ({ value, text: PRESETS[value], count: null }))} chosen={ownPeriod === null ? query.current.period : ''}
      href={(value) => query.href({ period: value || '30d', first: '', last: '', by: view })} />
    <p class="dates beside footnote">
      <input class="raised" type="date" aria-label="First day" value={dates.first} onchange={(event) => setDates({ ...dates, first: event.currentTarget.value })} />
      to
      <input class="raised" type="date" aria-label="Last day" value={dates.last} onchange={(event) => setDates({ ...dates, last: event.currentTarget.value })} />
      UTC
    </p>
    {#if may('PUT /api/usage/prices') && days.value}
      <div class="end"><Button onclick={() => query.set({ prices: true })}>{days.value.prices === null ? 'Set prices' : 'Edit prices'}</Button></div>
    {/if}
  </header>
  {#if filters.length > 0}
    <ul class="toolbar filters" aria-label="Filters">
      {#each filters as [name, value] (name)}
        <li class="beside">
          {TITLES[name as View]}
          {#if name !== 'device'}<b>{value}</b>{:else if may('GET /api/devices/:id')}<a href={deviceHref(value)}><b>{deviceName}</b></a>{:else}<b>{deviceName}</b>{/if}
          <a class="remove" href={query.href({ [name]: '' } as { tenant?: string })} aria-label="Remove the filter by {name}">×</a>
        </li>
      {/each}
    </ul>
  {/if}

  {#if problem}<Problem {problem} title="The usage could not be read." again />{/if}
  {#if days.value === null}
    {#if !problem}<Skeleton label="The usage is loading" rows={3} />{/if}
  {:else if days.value.rows.length === 0}
    <Empty title="No usage, {periodText(period)}" session={{ key: sessionKey, identity }} commands={filters.length === 0 && may('POST /api/jobs') ? ['corpgrid run --no-workdir -- echo hello'] : []}>
      This page shows the core-hours and GPU-hours of jobs and the tokens of models.
    </Empty>
  {:else}
    <UsageSummary days={days.value} />
    <section class="stack" aria-label="Usage by {view}">
      <div class="toolbar">
        <Chips label="Group by" chips={VIEWS.map((value) => ({ value, text: TITLES[value], count: null }))} chosen={view} href={viewHref} />
        <FindField label="Find a {view === 'model' ? 'key or model' : view}" value={find} onfind={(text) => query.set({ find: text, by: view })} />
        {#if totals && rows.length > 0}<div class="end"><CsvButton name="usage-by-{view}-{dateOf(totals.from)}" columns={csvOf(totals)} rows={() => rows} /></div>{/if}
      </div>
      {#if view === 'model'}
        <ModelUsage {period} {tenant} {key} {find} />
      {:else if totals === null}
        {#if !problem}<Skeleton label="The table is loading" rows={3} />{/if}
      {:else if rows.length === 0}
        <p class="quiet" role="status">No {view} matches.</p>
      {:else}
        <div>{#key view}<TotalsTable {totals} title={TITLES[view]} {rows} href={rowHref} />{/key}</div>
        {#if view === 'pool'}<p class="quiet">A device in several pools counts in each of them, and once in the total.</p>{/if}
      {/if}
    </section>
  {/if}
  {#if device !== '' && days.value !== null}{#key device}<DeviceHistory {device} linksUsage={false} />{/key}{/if}
</div>

{#if query.current.prices && may('PUT /api/usage/prices') && days.value}
  {const { prices } = $derived(days.value)}
  <Modal title="Prices" onclose={() => query.set({ prices: false })}>
    {#snippet children(close)}<PricesForm {prices} onsaved={refresh} onclose={close} />{/snippet}
  </Modal>
{/if}

<style>
  section {
    padding-top: var(--sp-4);
    border-top: 1px solid var(--line-strong);
  }
  .dates {
    white-space: nowrap;
  }
  input {
    height: 28px;
    padding: 0 6px;
  }
  .filters {
    gap: var(--sp-2);
  }
  li {
    gap: 6px;
    padding-left: 10px;
    background: var(--verdigris-wash);
    border-radius: var(--r-2);
    font-size: var(--fs-1);
  }
  .remove {
    padding: 2px 10px;
    font-size: var(--fs-3);
    text-decoration: none;
  }
  @media (max-width: 640px) {
    /* The prices share a line with the heading, and the export with the search. */
    header > :global(:is(nav, p)) {
      order: 1;
    }
    section .toolbar > :global(input) {
      flex: 1 1 160px;
    }
  }
</style>
