<script lang="ts">
  import type { DeviceFault } from '#contract/api/live.ts';
  import { shortId } from '#contract/jobs/short-id.ts';

  import { useNow } from '../../app/context.ts';
  import { jobHref } from '../../app/links.ts';
  import { clock, counted } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';

  /** The jobs in which a device's failures were overruled. */
  const { faults }: { faults: readonly DeviceFault[] } = $props();
  const now = useNow();
</script>

<Notice tone="warn">
  {#each faults as { job, failures, pausedUntil }, index (index)}
    <p>
      This machine failed {counted(failures, 'attempt')} of {#if job === null}a job{:else}<a href={jobHref(job)}>job {shortId(job)}</a>{/if}, which works on other machines.
      {#if pausedUntil !== undefined}It is paused for that job until {clock(pausedUntil, now.current)}.{/if}
    </p>
  {/each}
</Notice>
