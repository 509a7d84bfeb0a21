<script lang="ts">
  import { CAUSE_WORDS, reasonWords, STATE_WORDS } from '#contract/api/erasures.ts';

  import { useNow, useSession } from '../../app/context.ts';
  import { deviceHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import { clock, count, counted, DASH } from '../../parts/format.ts';
  import ReadState from '../../parts/ReadState.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  /** The devices of one erasure. Those that have not confirmed come first. */
  const { erasure: id }: { erasure: string } = $props();
  const SHOWN = 500;
  const now = useNow();
  const { http, jobs } = useSession();
  const polled = usePolled(http.erasure, () => [id], 2_000);
  const loadedJobs = reactive(jobs.view);
  const job = $derived(loadedJobs.current.rows.find((each) => each.id === id));
</script>

<div class="page">
  <header>
    <p class="trail"><a href="/erasures">Erasures</a> / <span title={id}>{id.slice(0, 8)}</span></p>
    <h1 tabindex="-1">Erasure{job ? ` of ${job.name}` : ''}</h1>
  </header>
  {#if polled.problem || polled.value === null}
    <ReadState {polled} what="erasure" verb="is" rows={6} />
  {:else}
    {const { orderedAt, confirmed, machines } = $derived(polled.value)}
    <div>
      <p role="status">{machines.length === 0 ? 'No device had its data.' : `Confirmed by ${count(confirmed)} of ${counted(machines.length, 'device')}.`}</p>
      <p class="quiet">Ordered {clock(orderedAt, now.current, 'seconds')}. Reason: {reasonWords(polled.value)}.</p>
    </div>
    {#if machines.length > 0}
      <DataTable rows={machines.slice(0, SHOWN)} key={({ device }) => device}>
        {#snippet columns({ device, name, state, cause, confirmedAt })}
          <Column name="Device" kind="header" width="30%"><a href={deviceHref(device)}>{name}</a></Column>
          <Column name="State" width="20%">{STATE_WORDS[state]}</Column>
          <Column name="Detail" class="wrap"><span>{confirmedAt !== null ? clock(confirmedAt, now.current, 'seconds') : cause ? CAUSE_WORDS[cause] : DASH}</span></Column>
        {/snippet}
      </DataTable>
      {#if machines.length > SHOWN}<p class="quiet"><code>corpgrid erasures {id}</code> lists the other {counted(machines.length - SHOWN, 'device')}.</p>{/if}
    {/if}
  {/if}
</div>
