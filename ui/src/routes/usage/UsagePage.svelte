<script lang="ts">
  import { type UsageReport, userOf } from '#contract/api/usage.ts';

  import { useMay, useNow, useSession } from '../../app/context.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import { pollList, type PolledView } from '../../live/polled-list.ts';
  import Chips from '../../parts/Chips.svelte';
  import type { CsvColumns } from '../../parts/csv.ts';
  import CsvButton from '../../parts/CsvButton.svelte';
  import Empty from '../../parts/Empty.svelte';
  import FindField from '../../parts/FindField.svelte';
  import Problem from '../../parts/Problem.svelte';
  import { matchesSearch } from '../../parts/search.ts';
  import SelectField from '../../parts/SelectField.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import { monthAt, monthBefore, monthName, spanOf } from './months.ts';
  import UsageTable from './UsageTable.svelte';

  /** The token usage of a month, by key and model. */
  const query = useQuery({ month: param.text(/^20\d\d-(0[1-9]|1[0-2])$/), find: param.text(), tenant: param.text(), model: param.text() });
  const { http, timing, key, identity } = useSession();
  const now = useNow();
  const may = useMay();

  const SHOWN_MONTHS = 4;
  /** The coordinator sums a whole month for each request. */
  const POLL_MS = 60_000;
  const LOADING: PolledView<UsageReport> = { phase: 'loading', rows: [], problem: null };
  const current = $derived(monthAt(now.current));
  const month = $derived(query.current.month || current);
  const months = $derived([...new Set([...Array.from({ length: SHOWN_MONTHS }, (_, back) => monthBefore(current, back)), month])]);
  let view = $state.raw(LOADING);

  $effect(() => {
    const span = spanOf(month);
    const list = pollList(timing, 'The grid described its usage', () => http.usage(span), POLL_MS);
    view = LOADING;
    list.view.subscribe(() => (view = list.view.get()));
    return () => list.close();
  });

  const tokensOf = ({ promptTokens, completionTokens }: UsageReport): number => promptTokens + completionTokens;
  const rows = $derived.by(() => {
    const { find, tenant, model } = query.current;
    return view.rows
      .filter((row) => (tenant || row.tenant) === row.tenant && (model || row.model) === row.model)
      .filter((row) => matchesSearch(find, [userOf(row), row.apiKey, row.tenant, row.model]))
      .sort((a, b) => tokensOf(b) - tokensOf(a));
  });

  function optionsOf(field: 'tenant' | 'model'): { value: string; text: string }[] {
    const values = new Set(['', query.current[field], ...view.rows.map((row) => row[field])]);
    return [...values].sort().map((value) => ({ value, text: value || 'All' }));
  }

  const COLUMNS: CsvColumns<UsageReport> = {
    month: () => month,
    tenant: (row) => row.tenant,
    key: userOf,
    key_id: (row) => row.apiKey,
    model: (row) => row.model,
    requests: (row) => row.requests,
    prompt_tokens: (row) => row.promptTokens,
    completion_tokens: (row) => row.completionTokens,
    tokens: tokensOf,
  };
</script>

<div class="page">
  <header class="toolbar">
    <h1 tabindex="-1">Usage</h1>
    <Chips label="Months" chips={months.map((value) => ({ value, text: monthName(value), count: null }))} chosen={month} href={(value) => query.href({ month: value === current ? '' : value })} />
    {#if rows.length > 0}<div class="end"><CsvButton name="usage-{month}" columns={COLUMNS} rows={() => rows} /></div>{/if}
  </header>

  {#if view.problem}<Problem problem={view.problem} title="The usage could not be read." again />{/if}
  {#if view.phase === 'loading'}
    <Skeleton label="The usage is loading" rows={3} />
  {:else if view.rows.length > 0}
    <div class="filters">
      <FindField label="Find a key" value={query.current.find} onfind={(find) => query.set({ find })} />
      <div><SelectField label="Tenant" options={optionsOf('tenant')} bind:value={() => query.current.tenant, (tenant) => query.set({ tenant })} /></div>
      <div><SelectField label="Model" options={optionsOf('model')} bind:value={() => query.current.model, (model) => query.set({ model })} /></div>
    </div>
    {#if rows.length > 0}<UsageTable {rows} />{:else}<p class="quiet" role="status">No usage matches these filters.</p>{/if}
  {:else if view.phase === 'live'}
    <Empty title="No model was used in {monthName(month)}" session={{ key, identity }} commands={may('POST /api/keys') ? ['corpgrid keys create my-app'] : []}>
      Give each application its own key. Its usage per model then appears here.
    </Empty>
  {/if}
</div>

<style>
  .filters {
    display: flex;
    flex-wrap: wrap;
    gap: var(--sp-3);
    align-items: end;
  }
  .filters > div {
    width: 170px;
  }
</style>
