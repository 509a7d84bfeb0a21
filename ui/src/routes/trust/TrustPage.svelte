<script lang="ts">
  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import TrustLists from './TrustLists.svelte';
  import VerifyReceipts from './VerifyReceipts.svelte';

  /** The report scans the votes of recent jobs. */
  const POLL_MS = 15_000;
  const { http } = useSession();
  const report = usePolled(http.trust, () => [], POLL_MS);
</script>

<div class="page">
  <h1 tabindex="-1">Trust</h1>
  <VerifyReceipts />
  <Section title="Devices and their results">
    {#if report.problem}<Problem problem={report.problem} title="The trust report could not be read." again />{/if}
    {#if report.value}
      <TrustLists report={report.value} onchanged={report.refresh} />
    {:else if !report.problem}
      <Skeleton label="The trust report is loading" rows={3} />
    {/if}
  </Section>
</div>
