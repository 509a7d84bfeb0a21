<script lang="ts">
  import { reasonWords } from '#contract/api/erasures.ts';

  import { useNow, useSession } from '../../app/context.ts';
  import { erasureHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import CheckField from '../../parts/CheckField.svelte';
  import { clock, count, DASH } from '../../parts/format.ts';
  import ReadState from '../../parts/ReadState.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  /** The orders to erase data from devices, newest first. */
  const LIMIT = 200;
  const now = useNow();
  const query = useQuery({ open: param.flag() });
  const { open } = $derived(query.current);
  const { http, jobs } = useSession();
  const polled = usePolled(http.erasures, () => [{ limit: LIMIT, open }], 5_000);
  const loadedJobs = reactive(jobs.view);
  /** A deleted job has no name any more. */
  const names = $derived(new Map(loadedJobs.current.rows.map(({ id, name }) => [id, name])));
</script>

<div class="page">
  <header class="toolbar">
    <h1 tabindex="-1">Erasures</h1>
    <CheckField label="Unconfirmed only" bind:checked={() => open, (checked) => query.set({ open: checked })} />
  </header>
  {#if polled.problem || polled.value === null}
    <ReadState {polled} what="erasures" rows={6} />
  {:else if polled.value.length === 0}
    <p class="quiet">{open ? 'Every device has confirmed.' : 'No erasures yet. When a job is deleted, its devices erase their copies of its data and confirm that here.'}</p>
  {:else}
    <DataTable rows={polled.value} key={(erasure) => erasure.id}>
      {#snippet columns(erasure)}
        <Column name="Job or erasure" kind="header" class="row-link"><a class={{ mono: !names.has(erasure.id) }} title={erasure.id} href={erasureHref(erasure.id)}>{names.get(erasure.id) ?? erasure.id}</a></Column>
        <Column name="Ordered" width="132px">{clock(erasure.orderedAt, now.current, 'seconds')}</Column>
        <Column name="Tenant" width="12%">{erasure.tenant || DASH}</Column>
        <Column name="Reason" width="15%">{reasonWords(erasure)}</Column>
        <Column name="Confirmed" kind="number" width="10%">{count(erasure.confirmed)}</Column>
        <Column name="Waiting" kind="number" width="10%">{count(erasure.waiting)}</Column>
        <Column name="Unable" kind="number" width="10%">{count(erasure.unable)}</Column>
      {/snippet}
    </DataTable>
    {#if polled.value.length === LIMIT}<p class="quiet">These are the newest {LIMIT}. <code>corpgrid erasures --limit 1000</code> lists more.</p>{/if}
  {/if}
</div>
