<script lang="ts">
  import type { JobSummary } from '#contract/api/live.ts';
  import { inputLabel, type ShardReport } from '#contract/api/shard-reports.ts';
  import type { LimitName } from '#contract/jobs/failure.ts';
  import { headlineOf } from '#contract/jobs/failure-words.ts';

  import { count } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import { fieldName } from '../jobs/new/field-names.ts';

  /** Why the selected shard failed, or else the job. The program's own text is left to the log. */
  const { summary, report }: { summary: JobSummary; report: ShardReport | undefined } = $props();

  /** The limits that the job form has. */
  const LIMIT_FLAGS: Partial<Record<LimitName, string>> = { memoryMiB: '--memory', timeoutSeconds: '--time' };

  const failure = $derived(summary.failure);
  const failed = $derived(report?.reason && (report.state === 'failed' || report.shard === failure?.shard) ? report : null);
  /** The job's own reason, unless it only names a shard, and a failed shard is shown. */
  const ofJob = $derived(failed === null || failure?.shard === undefined ? failure?.message : undefined);
  const input = $derived(failed === null ? '' : inputLabel(failed.input));
  const limit = $derived(failed?.failure?.limit);
  const limitFlag = $derived(limit && LIMIT_FLAGS[limit.name]);
</script>

{#if failed !== null || ofJob}
  <Notice tone="bad">
    {#if failed !== null}
      <p>
        <b>{summary.shards === 1 ? 'Failed' : `Shard ${count(failed.shard)}${input === '' ? '' : ` (${input})`} failed`}{failed.deviceName === null ? '' : ` on ${failed.deviceName}`}.</b>
        {#if failed.failure}<Sentence text={headlineOf(failed.failure)} isVerbatim />{/if}
        {#if limitFlag}In the job form, this limit is {fieldName(limitFlag)}.{/if}
      </p>
      {#if failed.failedOutput}<p>The Output tab has the files that it left.</p>{:else if failed.attachment}<p>The Output tab has what it printed.</p>{/if}
    {/if}
    {#if ofJob}<p><Sentence text={ofJob} /></p>{/if}
  </Notice>
{/if}
