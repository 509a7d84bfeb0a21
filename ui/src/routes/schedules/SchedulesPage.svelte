<script lang="ts">
  import { targetsText } from '#contract/api/notices.ts';
  import { dueText, type ScheduleSummary } from '#contract/schedules/schedules.ts';

  import { useMay, useRouter, useSession } from '../../app/context.ts';
  import { runHref, scheduleHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import Empty from '../../parts/Empty.svelte';
  import { DASH } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  const { http } = useSession();
  const router = useRouter();
  const may = useMay();
  const polled = usePolled(() => http.schedules(), () => [], 5_000);
  let deleting = $state.raw<ScheduleSummary>();
  let confirm: Confirm;
</script>

<div class="page">
  <header class="toolbar">
    <h1 tabindex="-1">Schedules</h1>
    {#if may('PUT /api/schedules/:name')}<div class="end"><Button look="solid" onclick={() => router.go('/jobs/new?schedule')}>New schedule</Button></div>{/if}
  </header>
  {#if polled.problem}<Problem problem={polled.problem} title="The schedules could not be read." again />{/if}
  {#if polled.value?.length}
    <DataTable rows={polled.value} key={(schedule) => `${schedule.name} ${schedule.tenant}`}>
      {#snippet columns(schedule)}
        {const { name, tenant, cron, timeZone, state, reason, nextAt, lastRun, key } = $derived(schedule)}
        <Column name="Name" kind="header" width="26%" class="wrap"><a href={scheduleHref(name, tenant)}>{name}</a>{#if reason}<p class="quiet"><Sentence text={reason} isFragment /></p>{/if}{#each schedule.warnings as text, n (n)}<p class="quiet">Warning: <Sentence {text} isFragment /></p>{/each}</Column>
        <Column name="Times" class="wrap"><span><code>{cron}</code> {timeZone}</span></Column>
        <Column name="Next run" title="Missed times: {schedule.missed}. Overlap: {schedule.overlap}.">{state === 'active' ? dueText(nextAt, timeZone) : state}</Column>
        <Column name="Last run" class="wrap">{#if lastRun?.status}<a href={runHref(lastRun.jobs)}>{lastRun.status}, {dueText(lastRun.dueAt, timeZone)}</a>{:else}{DASH}{/if}</Column>
        <Column name="Owner" class="wrap">{key.name} ({tenant}){key.expiresAt ? `, until ${dueText(key.expiresAt, timeZone)}` : ''}</Column>
        <Column name="Notifies" class="wrap">{targetsText(schedule.notify) || DASH}</Column>
        <Column name="Actions" kind="actions" width="88px">{#if may('DELETE /api/schedules/:name', key.name)}<Button aria-label="Delete {name}" onclick={() => ((deleting = schedule), confirm.open())}>Delete</Button>{/if}</Column>
      {/snippet}
    </DataTable>
  {:else if polled.value}
    <Empty title="No schedules yet" commands={["corpgrid schedules create NAME job.yaml --cron '0 2 * * *'"]}>A schedule runs a job or a pipeline at fixed times, and can report when it fails.</Empty>
  {/if}
</div>

<Confirm bind:this={confirm} title="Delete {deleting?.name}?" confirm="Delete the schedule" onconfirm={() => http.deleteSchedule(deleting?.name ?? '', deleting?.tenant).then(() => polled.refresh())}>
  <p>It starts no more runs. The jobs of earlier runs stay.</p>
</Confirm>
