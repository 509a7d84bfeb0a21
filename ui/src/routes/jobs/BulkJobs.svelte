<script lang="ts">
  import { jobStatus } from '#contract/api/job-status.ts';
  import type { JobSummary } from '#contract/api/live.ts';
  import { stepsBefore } from '#contract/api/step-status.ts';

  import { useSession } from '../../app/context.ts';
  import { forEachTarget } from '../../live/bulk-action.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { counted } from '../../parts/format.ts';
  import { cancelText } from '../job/cancel-text.ts';
  import { newestFirst } from './job-filter.ts';

  /** Cancels, retries or deletes those of the selected jobs that allow it. `ondone` receives each job that was changed. */
  const { jobs, ondone }: { jobs: readonly JobSummary[]; ondone: (id: string) => void } = $props();
  const { http } = useSession();
  let dialog: Confirm;
  type Verb = keyof typeof REQUESTS;
  const REQUESTS = {
    Cancel: (id: string) => http.control(id, 'cancel'),
    Retry: (id: string) => http.retry(id, undefined, true),
    Delete: (id: string) => http.deleteJob(id),
  };
  /** Fixed when the dialog opens, so that the user confirms what is sent. */
  let asked = $state.raw<{ verb: Verb; targets: readonly JobSummary[] }>({ verb: 'Cancel', targets: [] });

  const stopped = $derived(jobs.filter((job) => ['failed', 'cancelled'].includes(jobStatus(job)) && job.open === undefined));
  const actions = $derived<(typeof asked)[]>([
    // The last step first, so that none fails or starts because of an earlier one.
    { verb: 'Cancel', targets: jobs.filter(({ state }) => ['queued', 'running', 'paused'].includes(state)).sort(newestFirst) },
    // The grid refuses a step whose source has no result.
    { verb: 'Retry', targets: stopped.filter((job) => stepsBefore(job, stopped).length === 0) },
    // A retry must be deleted before the job whose results it has inherited.
    { verb: 'Delete', targets: jobs.filter(({ finishedAt }) => finishedAt !== null).sort(newestFirst) },
  ]);

  function done(id: string): void {
    asked = { ...asked, targets: asked.targets.filter((job) => job.id !== id) };
    ondone(id);
  }
  const send = () => forEachTarget('jobs', asked.targets, REQUESTS[asked.verb], done);
</script>

{#each actions as action (action.verb)}
  {#if action.targets.length > 0}<Button onclick={() => ((asked = action), dialog.open())}>{action.verb} {counted(action.targets.length, 'job')}</Button>{/if}
{/each}
<Confirm bind:this={dialog} title="{asked.verb} {counted(asked.targets.length, 'job')}?" confirm="{asked.verb} the jobs" cancel={asked.verb === 'Retry' ? 'Cancel' : 'Keep the jobs'} look={asked.verb === 'Retry' ? 'solid' : 'danger'} onconfirm={send}>
  <p>{asked.targets.slice(0, 10).map(({ name }) => name).join(', ')}{asked.targets.length > 10 ? ', …' : ''}</p>
  {#if asked.verb === 'Delete'}
    <p>Their outputs, logs and receipts are deleted for good, also from devices. An admin can then free the space at once under Settings → Storage.</p>
  {:else}
    <p>{asked.verb === 'Cancel' ? cancelText(asked.targets) : 'A new job runs each one’s shards without a result. The later steps of a pipeline do not start again.'}</p>
  {/if}
</Confirm>
