<script lang="ts">
  import { jobStatus } from '#contract/api/job-status.ts';
  import type { JobSummary } from '#contract/api/live.ts';
  import { stepsBefore } from '#contract/api/step-status.ts';

  import { useSession } from '../../app/context.ts';
  import { forEachTarget } from '../../live/bulk-action.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { counted } from '../../parts/format.ts';
  import OwnerNotice from '../job/OwnerNotice.svelte';
  import { cancelText } from '../job/cancel-text.ts';
  import { newestFirst } from './job-filter.ts';

  /** Cancels or retries those of the selected jobs that allow it. `ondone` receives each job that was changed. */
  const { jobs, ondone }: { jobs: readonly JobSummary[]; ondone: (id: string) => void } = $props();
  const { http } = useSession();
  let dialog: Confirm;
  /** Fixed when the dialog opens, so that the user confirms what is sent. */
  let asked = $state.raw<{ verb: string; targets: readonly JobSummary[] }>({ verb: '', targets: [] });

  const stopped = $derived(jobs.filter((job) => ['failed', 'cancelled'].includes(jobStatus(job)) && job.open === undefined));
  const actions = $derived([
    // The last step first, so that none fails or starts because of an earlier one.
    { verb: 'Cancel', targets: jobs.filter(({ state }) => ['queued', 'running', 'paused'].includes(state)).sort(newestFirst) },
    // The grid refuses a step whose source has no result.
    { verb: 'Retry', targets: stopped.filter((job) => stepsBefore(job, stopped).length === 0) },
  ]);

  function done(id: string): void {
    asked = { ...asked, targets: asked.targets.filter((job) => job.id !== id) };
    ondone(id);
  }
  const send = () => forEachTarget('jobs', asked.targets, (id) => (asked.verb === 'Cancel' ? http.control(id, 'cancel') : http.retry(id, undefined, true)), done);
</script>

{#each actions as action (action.verb)}
  {#if action.targets.length > 0}<Button onclick={() => ((asked = action), dialog.open())}>{action.verb} {counted(action.targets.length, 'job')}</Button>{/if}
{/each}
<Confirm bind:this={dialog} title="{asked.verb} {counted(asked.targets.length, 'job')}?" confirm="{asked.verb} the jobs" cancel={asked.verb === 'Cancel' ? 'Keep the jobs' : 'Cancel'} look={asked.verb === 'Cancel' ? 'danger' : 'solid'} onconfirm={send}>
  <OwnerNotice subject="The selection has jobs that belong" owners={asked.targets.map((job) => job.submittedBy)} />
  <p>{asked.targets.slice(0, 10).map(({ name }) => name).join(', ')}{asked.targets.length > 10 ? ', …' : ''}</p>
  <p>{asked.verb === 'Cancel' ? cancelText(asked.targets) : 'A new job runs each one’s shards without a result. The later steps of a pipeline do not start again.'}</p>
</Confirm>
