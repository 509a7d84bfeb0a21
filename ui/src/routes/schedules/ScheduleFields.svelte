<script lang="ts">
  import { MAX_KEPT_RUNS } from '#contract/schedules/schedules.ts';

  import { useSession } from '../../app/context.ts';
  import CheckField from '../../parts/CheckField.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import SelectField from '../../parts/SelectField.svelte';
  import TextField from '../../parts/TextField.svelte';
  import type { ScheduleRequest } from '../../worker/submit.worker.ts';

  /** `key` is empty for that of the session, and absent if the schedule keeps its own. With `isEdit`, only the settings that an existing schedule can change are shown. */
  let { form = $bindable(), key = $bindable(), isEdit = false }: { form: ScheduleRequest; key?: string; isEdit?: boolean } = $props();
  const { identity } = useSession();
  /** The option that leaves the choice to the coordinator. An existing schedule has made it. */
  const automatic = (text: string) => (isEdit ? [] : [{ value: null, text }]);
</script>

{#if !isEdit}
  <TextField label="Name of the schedule" name="name" placeholder="e.g. nightly-report" required maxlength={63} bind:value={form.name} />
  <CheckField label="Replace a schedule of this name" name="replace" hint="Every run uses the files that you save now. To update them, replace the schedule." bind:checked={form.replace} />
{/if}
<TextField label="Cron expression" name="cron" hint="Minute, hour, day, month and weekday. 0 2 * * MON-FRI is 02:00 on workdays." required bind:value={form.cron} />
<TextField label="Time zone" name="timeZone" hint={'In a command or an s3:// URL, {date} is the due date in this zone.'} required bind:value={form.timeZone} />
<SelectField label="After missed times" options={[...automatic('Run for each if the job has {date}, otherwise once'), { value: 'once', text: 'Run once' }, { value: 'skip', text: 'Wait for the next time' }, { value: 'all', text: 'Run for each of them' }] as const} bind:value={() => form.missed ?? null, (missed) => (form.missed = missed ?? undefined)} />
<SelectField label="If the last run is still going" name="overlap" options={[...automatic('Wait if each missed time runs, otherwise skip'), { value: 'skip', text: 'Skip this run' }, { value: 'wait', text: 'Wait for it' }, { value: 'allow', text: 'Run beside it' }] as const} bind:value={() => form.overlap ?? null, (overlap) => (form.overlap = overlap ?? undefined)} />
<NumberField label="Runs to keep" name="keep" placeholder="all" hint="Older runs are deleted from the grid, except the last successful one." min={1} max={MAX_KEPT_RUNS} bind:value={() => form.keep ?? null, (keep) => (form.keep = keep ?? undefined)} />
{#if key !== undefined && identity.get()?.expiresAt}<TextField label="API key for the runs" hint="A schedule stops when its key ends. Without a key here, it uses the one behind your sign-in." bind:value={key} />{/if}
