<script lang="ts">
  import { useMay, useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import CheckField from '../../parts/CheckField.svelte';
  import Chips from '../../parts/Chips.svelte';
  import CsvButton from '../../parts/CsvButton.svelte';
  import FindField from '../../parts/FindField.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import { EVENT_COLUMNS, type EventFilter, eventsQuery, readAllEvents } from './audit-events.ts';
  import EventTable from './EventTable.svelte';

  /** The audit log, newest first. */
  const { http, timing } = useSession();
  const may = useMay();

  const PAGE_SIZE = 100;
  const POLL_MS = 5_000;
  const HOUR_MS = 3_600_000;
  const PERIODS = [
    { value: 'all', text: 'All', ms: null },
    { value: '1h', text: 'Hour', ms: HOUR_MS },
    { value: '24h', text: 'Day', ms: 24 * HOUR_MS },
    { value: '7d', text: 'Week', ms: 7 * 24 * HOUR_MS },
    { value: '30d', text: 'Month', ms: 30 * 24 * HOUR_MS },
  ] as const;

  const query = useQuery({
    since: param.oneOf(PERIODS.map(({ value }) => value), 'all'),
    action: param.text(),
    target: param.text(),
    key: param.text(),
    tenant: param.text(),
    failed: param.flag(),
    before: param.integer(),
  });
  const { since, action, target, key, tenant, failed, before } = $derived(query.current);
  /** The period begins when it is selected, so that paging sees one fixed range. */
  const from = $derived.by(() => {
    const ms = PERIODS.find(({ value }) => value === since)?.ms ?? null;
    return ms === null ? null : timing.now() - ms;
  });
  const filter: EventFilter = $derived({ action: action.trim(), target: target.trim(), key: key.trim(), tenant: tenant.trim(), failed, from });
  const isFiltered = $derived(since !== 'all' || failed || action + target + key + tenant !== '');

  // One more than a page shows whether there are older events.
  const polled = usePolled(http.events, () => [eventsQuery(filter, PAGE_SIZE + 1, before)], POLL_MS);
  const events = $derived(polled.value?.slice(0, PAGE_SIZE) ?? []);
  const seesAllTenants = $derived(may('GET /api/tenants'));

  const change = (changes: Parameters<typeof query.set>[0]): void => query.set({ ...changes, before: null });
</script>

<div class="page">
  <header class="toolbar">
    <h1 tabindex="-1">Events</h1>
    <Chips label="Period" chips={PERIODS.map(({ value, text }) => ({ value, text, count: null }))} chosen={since} href={(value) => query.href({ since: value, before: null })} />
    <div class="end"><CsvButton name="events" columns={EVENT_COLUMNS} rows={() => readAllEvents(http, filter)} /></div>
  </header>
  <div class="toolbar" role="search">
    <FindField label="Action contains" value={action} onfind={(text) => change({ action: text })} />
    <FindField label="Target id" value={target} onfind={(text) => change({ target: text })} />
    <FindField label="Key id" value={key} onfind={(text) => change({ key: text })} />
    {#if seesAllTenants}<FindField label="Tenant" value={tenant} onfind={(text) => change({ tenant: text })} />{/if}
    <CheckField label="Failed only" bind:checked={() => failed, (checked) => change({ failed: checked })} />
    {#if isFiltered}<a href="/events">Clear the filters</a>{/if}
  </div>
  {#if polled.problem}
    <Problem problem={polled.problem} title="The events could not be read." again />
  {:else if polled.value === null}
    <Skeleton label="The events are loading" />
  {:else}
    {#if events.length > 0}
      <EventTable {events} showsTenant={seesAllTenants} href={(only) => query.href({ ...only, before: null })} />
    {:else}
      <p class="quiet">{isFiltered || before !== null ? 'No event matches.' : 'No events yet. Every request that changes something is recorded here.'}</p>
    {/if}
    <p class="toolbar">
      {#if before !== null}<a href={query.href({ before: null })}>Newest events</a>{/if}
      {#if polled.value.length > PAGE_SIZE}<a href={query.href({ before: events.at(-1)?.id ?? null })} onclick={() => scrollTo(0, 0)}>Older events</a>{/if}
    </p>
  {/if}
</div>
