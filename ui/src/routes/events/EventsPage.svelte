<script lang="ts">
  import type { ActKind } from '#contract/api/audit-acts.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import CheckField from '../../parts/CheckField.svelte';
  import Chips from '../../parts/Chips.svelte';
  import CsvButton from '../../parts/CsvButton.svelte';
  import FindField from '../../parts/FindField.svelte';
  import ReadState from '../../parts/ReadState.svelte';
  import { EVENT_COLUMNS, type EventFilter, eventsQuery, readAllActs } from './audit-events.ts';
  import EventTable from './EventTable.svelte';

  /** The audit log, newest first. */
  const { http, timing } = useSession();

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
  const KINDS = { all: 'All', jobs: 'Jobs', devices: 'Devices', models: 'Models', access: 'Access', settings: 'Settings' } satisfies Record<ActKind | 'all', string>;
  const kinds = Object.keys(KINDS) as (keyof typeof KINDS)[];

  const query = useQuery({
    since: param.oneOf(PERIODS.map(({ value }) => value), 'all'),
    kind: param.oneOf(kinds, 'all'),
    find: param.text(),
    action: param.text(),
    target: param.text(),
    key: param.text(),
    tenant: param.text(),
    failed: param.flag(),
    steps: param.flag(),
    before: param.integer(),
  });
  const { since, kind, find, action, target, key, tenant, failed, steps, before } = $derived(query.current);
  /** The period begins when it is selected, so that paging sees one fixed range. */
  const from = $derived.by(() => {
    const ms = PERIODS.find(({ value }) => value === since)?.ms ?? null;
    return ms === null ? null : timing.now() - ms;
  });
  const filter: EventFilter = $derived({ kind: kind === 'all' ? '' : kind, find: find.trim(), action, target, key, tenant, failed, steps: steps || action !== '', from });
  const isFiltered = $derived(since !== 'all' || kind !== 'all' || failed || find + action + target + key + tenant !== '');

  const polled = usePolled(http.acts, () => [eventsQuery(filter, PAGE_SIZE, before)], POLL_MS);
  const acts = $derived(polled.value?.acts ?? []);
  /** The filters that links in the table have added. */
  const narrowed = $derived(
    [
      key !== '' && `by ${acts.find(({ event }) => event.keyId === key)?.who ?? `the key ${key}`}`,
      target !== '' && `about ${acts.find(({ event, name }) => event.target === target && name !== null)?.name ?? target}`,
      tenant !== '' && `of the tenant ${tenant}`,
      action !== '' && `with a route that contains “${action}”`,
    ].filter((text) => text !== false),
  );

  const change = (changes: Parameters<typeof query.set>[0]): void => query.set({ ...changes, before: null });
</script>

<div class="page">
  <header class="toolbar">
    <h1 tabindex="-1">Audit log</h1>
    <Chips label="Period" chips={PERIODS.map(({ value, text }) => ({ value, text, count: null }))} chosen={since} href={(value) => query.href({ since: value, before: null })} />
  </header>
  <div class="toolbar" role="search">
    <FindField label="Find a person, job or device" value={find} onfind={(text) => change({ find: text })} />
    <Chips label="Kind" chips={kinds.map((value) => ({ value, text: KINDS[value], count: null }))} chosen={kind} href={(value) => query.href({ kind: value, before: null })} />
    <CheckField label="Failed only" bind:checked={() => failed, (checked) => change({ failed: checked })} />
    <CheckField label="Every request" bind:checked={() => steps, (checked) => change({ steps: checked })} />
    {#if isFiltered}<p>{#if narrowed.length > 0}Only acts {narrowed.join(', ')}.{/if} <a href="/events">Clear the filters</a></p>{/if}
    <div class="end"><CsvButton name="events" columns={EVENT_COLUMNS} rows={() => readAllActs(http, filter)} /></div>
  </div>
  {#if polled.problem || polled.value === null}
    <ReadState {polled} what="audit log" verb="is" rows={6} />
  {:else}
    {const older = $derived(polled.value.before)}
    {#if acts.length > 0}
      <EventTable {acts} href={(only) => query.href({ ...only, before: null })} />
    {:else if older !== null}
      <p class="quiet">No event matches in this part of the log. Older events have not been searched yet.</p>
    {:else}
      <p class="quiet">{isFiltered || before !== null ? 'No event matches.' : 'No events yet. Every request that changes something is recorded here.'}</p>
    {/if}
    <p class="toolbar">
      {#if before !== null}<a href={query.href({ before: null })}>Newest events</a>{/if}
      {#if older !== null}<a href={query.href({ before: older })} onclick={() => scrollTo(0, 0)}>Older events</a>{/if}
    </p>
  {/if}
</div>
