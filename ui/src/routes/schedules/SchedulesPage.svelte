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

  const [{ http }, router, may] = [useSession(), useRouter(), useMay()];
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
    <table class="data-table stacked">
      <thead><tr><th scope="col" style:width="26%">Name</th>{#each ['Times', 'Next run', 'Last run', 'Key', 'Notifies'] as title (title)}<th scope="col">{title}</th>{/each}<th scope="col" style:width="88px"><span class="hidden">Actions</span></th></tr></thead>
      <tbody>
        {#each polled.value as schedule (`${schedule.name} ${schedule.tenant}`)}
          {@const { name, tenant, cron, timeZone, state, reason, nextAt, lastRun, key } = schedule}
          <tr>
            <th scope="row" class="wrap"><a href={scheduleHref(name, tenant)}>{name}</a>{#if reason}<p class="quiet"><Sentence text={reason} isFragment /></p>{/if}{#each schedule.warnings as text, n (n)}<p class="quiet">Warning: <Sentence {text} isFragment /></p>{/each}</th>
            <td data-label="Times" class="wrap"><span><code>{cron}</code> {timeZone}</span></td>
            <td data-label="Next run" title="Missed times: {schedule.missed}. Overlap: {schedule.overlap}.">{state === 'active' ? dueText(nextAt, timeZone) : state}</td>
            <td data-label="Last run" class="wrap">{#if lastRun?.status}<a href={runHref(lastRun.jobs)}>{lastRun.status}, {dueText(lastRun.dueAt, timeZone)}</a>{:else}{DASH}{/if}</td>
            <td data-label="Key" class="wrap">{key.name} ({tenant}){key.expiresAt ? `, until ${dueText(key.expiresAt, timeZone)}` : ''}</td>
            <td data-label="Notifies" class="wrap">{targetsText(schedule.notify) || DASH}</td>
            <td class="row-actions">{#if may('DELETE /api/schedules/:name')}<Button aria-label="Delete {name}" onclick={() => ((deleting = schedule), confirm.open())}>Delete</Button>{/if}</td>
          </tr>
        {/each}
      </tbody>
    </table>
  {:else if polled.value}
    <Empty title="No schedules yet" commands={["corpgrid schedules create NAME job.yaml --cron '0 2 * * *'"]}>A schedule runs a job or a pipeline at fixed times, and can report when it fails.</Empty>
  {/if}
</div>

<Confirm bind:this={confirm} title="Delete {deleting?.name}?" confirm="Delete the schedule" onconfirm={() => http.deleteSchedule(deleting?.name ?? '', deleting?.tenant).then(() => polled.refresh())}>
  <p>It starts no more runs. The jobs of earlier runs stay.</p>
</Confirm>
