<script lang="ts">
  import { MAX_KEEP_DAYS } from '#contract/api/tenant-policy.ts';
  import type { OldJobsPreview } from '#contract/api/upkeep/old-jobs.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import Confirm from '../../parts/Confirm.svelte';
  import Form from '../../parts/Form.svelte';
  import { bytes, count, dateTime } from '../../parts/format.ts';
  import NumberField from '../../parts/NumberField.svelte';
  import Section from '../../parts/Section.svelte';
  import SelectField from '../../parts/SelectField.svelte';

  /** Deletes jobs by age, after a preview. */
  const { tenants, ondeleted }: { tenants: readonly string[]; ondeleted: () => unknown } = $props();
  const { http } = useSession();
  const isAdmin = useMay()('POST /api/objects/sweep');
  const ALL = '*';
  const options = $derived([{ value: '', text: 'My jobs' }, ...tenants.map((value) => ({ value, text: `All jobs of ${value}` })), { value: ALL, text: 'All jobs of all tenants' }]);
  let days = $state<number | null>(90);
  let whose = $state('');
  let shown = $state.raw<OldJobsPreview | null>(null);
  let deleted = $state(0);
  let status = $state('');
  let confirm: Confirm;

  const jobsText = (jobs: number): string => `${count(jobs)} ${jobs === 1 ? 'job' : 'jobs'}`;

  async function preview(): Promise<void> {
    status = '';
    const owners = whose === ALL ? { allTenants: true } : { tenant: whose || undefined };
    const found = await http.previewOldJobs({ ...owners, olderThanSeconds: Math.ceil((days ?? 0) * 86_400) });
    if (found.jobs === 0) return void (status = 'No job that can be deleted is that old.');
    shown = found;
    deleted = 0;
    confirm.ask(`Delete ${jobsText(found.jobs)}?`, async () => {
      const jobs = await http.deleteOldJobs({ ...owners, finishedBefore: found.finishedBefore }, (some) => (deleted = some));
      status = `Deleted ${jobsText(jobs)}. ${isAdmin ? '“Free space now” removes the files from the disk.' : 'A later sweep removes the files from the disk.'}`;
      await ondeleted();
    });
  }
</script>

<Section title="Delete old jobs" hint="Jobs that an unfinished job or a later retry needs stay.">
  <div class="narrow">
    <Form submit="Preview" onsubmit={preview}>
      <NumberField label="Ended more than this many days ago" name="olderThanSeconds" required min={0.000_02} max={MAX_KEEP_DAYS} step="any" bind:value={days} />
      {#if isAdmin}<SelectField label="Whose jobs" name="tenant" {options} bind:value={whose} />{/if}
    </Form>
  </div>
  <p role="status">{status}</p>
</Section>

<Confirm bind:this={confirm} confirm="Delete">
  {#if shown}
    <p><b>{whose === '' ? 'Your jobs' : options.find(({ value }) => value === whose)?.text}</b> that ended before {dateTime(shown.finishedBefore)}:</p>
    <ul class="divided">
      {#each shown.latest as { name, submittedBy, tenant }, n (n)}<li><b>{name}</b> <span class="quiet">by {submittedBy} in {tenant}</span></li>{/each}
      {#if shown.jobs > shown.latest.length}<li>and {count(shown.jobs - shown.latest.length)} older</li>{/if}
    </ul>
    <p>That frees about {bytes(shown.bytes)}. Their outputs, logs and receipts are deleted for good, also from devices.</p>
  {/if}
  {#if deleted > 0}<p>{count(deleted)} are deleted so far.</p>{/if}
</Confirm>

<style>
  li {
    overflow-wrap: anywhere;
  }
  .narrow {
    max-width: 360px;
    margin-bottom: 12px;
  }
</style>
