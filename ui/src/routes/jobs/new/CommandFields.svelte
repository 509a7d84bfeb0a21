<script lang="ts">
  import { type Snippet, untrack } from 'svelte';

  import CheckField from '../../../parts/CheckField.svelte';
  import Fold from '../../../parts/Fold.svelte';
  import SelectField from '../../../parts/SelectField.svelte';
  import TextField from '../../../parts/TextField.svelte';
  import { suggestedPatterns, suggestedSource } from './command-files.ts';
  import { fieldOf } from './field-names.ts';
  import { defaultName, emptyForm, type JobForm } from './job-form.ts';

  /** The fields of a command. */
  interface Props {
    form: JobForm;
    paths: readonly string[];
    /** Describes the shards of the job that is run again, if the form cannot express them. */
    earlierShards: string | null;
    /** The fields start as those of an earlier job, so its source stays. */
    isRepeated: boolean;
    showsLimits: boolean;
    /** Shown between the main fields and the folded ones. */
    children: Snippet;
  }
  let { form = $bindable(), paths, earlierShards, isRepeated, showsLimits, children }: Props = $props();
  const hasAny = (...fields: (keyof JobForm)[]): boolean => fields.some((field) => form[field] !== '');

  const SOURCES = [
    { value: 'single', text: 'Once' },
    { value: 'each', text: 'Once per file' },
    { value: 'csv', text: 'Once per row of a CSV file' },
    { value: 'jsonl', text: 'Once per line of a JSONL file' },
    { value: 'array', text: 'Once per index' },
  ] as const;
  const EXAMPLES: Record<JobForm['source'], readonly [script: string, hint: string]> = {
    single: ['python3 train.py', 'A shell script. It runs in a sandbox without network, in a folder with your files.'],
    each: ['gzip -c {file} > {stem}.gz', '{file}, {name} and {stem} stand for the file of each shard.'],
    csv: ['python3 train.py --rate {rate}', '{column} stands for the value of that column in each row.'],
    jsonl: ['python3 score.py {id}', 'The line is the standard input, and {field} stands for one of its fields.'],
    array: ['./simulate --seed {index}', '{index} stands for the index of each shard.'],
    earlier: ['', 'A shell script. Its placeholders are those of the earlier job.'],
  };
  const SYSTEMS = ['linux', 'windows', 'macos', 'linux, windows', 'linux, macos', 'windows, macos', 'any'];
  /** An earlier job may have values that the lists lack. */
  const initial = untrack(() => ({ ...form }));
  const systemsText = (value: string): string => value.replace('macos', 'macOS').replaceAll(/\b[lwa]/g, (letter) => letter.toUpperCase()) || 'Default (Linux)';
  const systems = Array.from(new Set(['', ...SYSTEMS, initial.os]), (value) => ({ value, text: systemsText(value) }));
  const optionsOf = (pattern: RegExp, earlier: string): { value: string; text: string }[] => {
    const found = [...new Set([earlier, ...paths.filter((path) => pattern.test(path))])].filter(Boolean).slice(0, 200);
    return found.length === 0 ? [{ value: '', text: 'Add such a file above' }] : found.map((path) => ({ value: path, text: path }));
  };
  const csvFiles = $derived(optionsOf(/\.([ct]sv|txt)$/i, initial.csv));
  const jsonlFiles = $derived(optionsOf(/\.(jsonl|ndjson)$/i, initial.jsonl));
  $effect(() => {
    if (!csvFiles.some(({ value }) => value === form.csv)) form.csv = (csvFiles.find(({ value }) => /\.[ct]sv$/i.test(value)) ?? csvFiles[0])?.value ?? '';
    if (!jsonlFiles.some(({ value }) => value === form.jsonl)) form.jsonl = jsonlFiles[0]?.value ?? '';
  });

  const patterns = $derived(form.source === 'each' ? suggestedPatterns(form.script, paths).join('\n') : '');

  /** The field shows the suggestion until it has another value, which only the user can give it. */
  function suggest<Name extends 'source' | 'each'>(name: Name, suggestion: () => JobForm[Name]): void {
    // A restored form may have the suggestion already.
    let last = untrack(() => (isRepeated ? emptyForm()[name] : suggestion()));
    $effect.pre(() => {
      const next = suggestion();
      if (![last, next].includes(untrack(() => form[name]))) return;
      form[name] = next;
      last = next;
    });
  }
  suggest('each', () => patterns);
  if (untrack(() => !isRepeated)) suggest('source', () => suggestedSource(form.script, paths));
</script>

<div class="row">
  <SelectField label="Run" options={earlierShards === null ? SOURCES : [{ value: 'earlier' as const, text: earlierShards }, ...SOURCES]} bind:value={form.source} />
  {#if form.source === 'each'}
    <TextField {...fieldOf('--each')} required rows={form.each.split('\n', 4).length} placeholder="e.g. clips/*.mov or s3://media/clips/*.mov" bind:value={form.each} />
  {:else if form.source === 'csv'}
    <SelectField {...fieldOf('--csv')} options={csvFiles} bind:value={form.csv} />
  {:else if form.source === 'jsonl'}
    <SelectField {...fieldOf('--jsonl')} options={jsonlFiles} bind:value={form.jsonl} />
  {:else if form.source === 'array'}
    <TextField {...fieldOf('--array')} required placeholder="e.g. 0-9,15" bind:value={form.array} />
  {/if}
</div>
<div class="code">
  <TextField label="Command" name="the command" required rows={3} placeholder={EXAMPLES[form.source][0] && `e.g. ${EXAMPLES[form.source][0]}`} hint={EXAMPLES[form.source][1]} bind:value={form.script} />
</div>
<div class="row">
  <div class="code"><TextField {...fieldOf('--output')} rows={form.output.split('\n', 4).length} placeholder="default: all new and changed files" hint="One pattern per line, such as *.gz, or none." bind:value={form.output} /></div>
  <TextField {...fieldOf('--name')} placeholder="default: {defaultName(form.script)}" bind:value={form.name} />
</div>
<CheckField {...fieldOf('--cache')} bind:checked={form.cache} />
{@render children()}
<Fold title="Environment" hint="packages, image, variables" open={hasAny('conda', 'pip', 'npm', 'image', 'env')}>
  <div class="row narrow">
    <TextField {...fieldOf('--conda')} placeholder="e.g. python=3.12, numpy" bind:value={form.conda} />
    <TextField {...fieldOf('--pip')} placeholder="e.g. requests" bind:value={form.pip} />
    <TextField {...fieldOf('--npm')} placeholder="e.g. sharp" bind:value={form.npm} />
    <TextField {...fieldOf('--image')} placeholder="e.g. debian:12" bind:value={form.image} />
  </div>
  <div class="code"><TextField {...fieldOf('--env')} rows={2} placeholder="e.g. LEVEL=debug" hint="One NAME=value per line. Put passwords and tokens into secrets." bind:value={form.env} /></div>
</Fold>
<Fold title="Limits" hint="cores, memory, GPUs, time, retries, systems, pools, power" open={showsLimits || hasAny('cpus', 'memory', 'gpus', 'gpuMemory', 'gpuType', 'time', 'retries', 'quorum', 'maxParallel', 'uses', 'copies', 'watch', 'os', 'pool', 'power')}>
  <div class="row narrow">
    <TextField {...fieldOf('--cpus')} placeholder="default: 1" bind:value={form.cpus} />
    <TextField {...fieldOf('--memory')} placeholder="default: as needed" bind:value={form.memory} />
    <TextField {...fieldOf('--gpus')} placeholder="default: 0" bind:value={form.gpus} />
    <TextField {...fieldOf('--gpu-memory')} placeholder="such as 24G" bind:value={form.gpuMemory} />
    <TextField {...fieldOf('--gpu-type')} placeholder="such as A100" bind:value={form.gpuType} />
    <TextField {...fieldOf('--time')} placeholder="default: 1d" bind:value={form.time} />
    <TextField {...fieldOf('--retries')} placeholder="default: 0" bind:value={form.retries} />
    <TextField {...fieldOf('--quorum')} placeholder="default: 1" hint="2 compares two devices." bind:value={form.quorum} />
    <TextField {...fieldOf('--max-parallel')} placeholder="default: no limit" bind:value={form.maxParallel} />
    <TextField {...fieldOf('--uses')} placeholder="e.g. matlab=2" hint="Such as licences." bind:value={form.uses} />
    <SelectField {...fieldOf('--os')} options={systems} bind:value={form.os} />
    <TextField {...fieldOf('--pool')} placeholder="default: any" bind:value={form.pool} />
    <SelectField {...fieldOf('--power')} options={[{ value: '', text: 'Mains only' }, { value: 'any', text: 'Any, also battery' }]} bind:value={form.power} />
  </div>
  <CheckField {...fieldOf('--copies')} hint="A suspended or overdue shard also starts on another device." bind:checked={() => form.copies === '', (isOn) => (form.copies = isOn ? '' : 'off')} />
  <CheckField {...fieldOf('--watch')} bind:checked={() => form.watch === '', (isOn) => (form.watch = isOn ? '' : 'off')} />
</Fold>
<Fold title="Buckets" hint="inputs and results in S3" open={hasAny('input', 'out')}>
  <div class="row">
    <TextField label="Inputs for every shard" name="--input" rows={1} placeholder="e.g. s3://research/reference/" hint="One object or prefix per line, placed at its key’s path." bind:value={form.input} />
    <TextField label="Write the results to" name="--out" placeholder="e.g. s3://research/run-1/" hint="The keys are your tenant’s secret s3:BUCKET." bind:value={form.out} />
  </div>
  <CheckField label="Delete what only earlier jobs wrote to this prefix" hint="Objects that CorpGrid did not write always stay." bind:checked={form.prune} />
</Fold>
<Fold title="Access" hint="hosts, secrets, shared folders" open={hasAny('allowHost', 'secret', 'mount')}>
  <div class="row thirds">
    <TextField {...fieldOf('--allow-host')} placeholder="e.g. api.example.com" hint="Your tenant and the device must allow them." bind:value={form.allowHost} />
    <TextField {...fieldOf('--secret')} placeholder="e.g. API_TOKEN" hint="Each becomes a variable, on trusted devices." bind:value={form.secret} />
    <TextField {...fieldOf('--mount')} placeholder="e.g. datasets" hint="Each is read-only at /data/NAME." bind:value={form.mount} />
  </div>
</Fold>
<Fold title="Notices" hint="webhooks, mail" open={hasAny('notify')}>
  <div class="row">
    <TextField {...fieldOf('--notify')} rows={1} placeholder="e.g. mailto:ana@example.com" hint="One webhook URL or mailto: address per line. job:ID stands for the targets of that job." bind:value={form.notify} />
    <SelectField label="Report" options={[{ value: 'end', text: form.notify.startsWith('job:') ? 'As before' : 'Its end' }, { value: 'failure', text: 'Only a failure' }]} bind:value={form.notifyOn} />
  </div>
</Fold>

<style>
  .row {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(100%, 320px), 1fr));
    gap: var(--sp-3);
  }
  .narrow {
    grid-template-columns: repeat(auto-fill, minmax(max(140px, 22%), 1fr));
  }
  .thirds {
    grid-template-columns: repeat(auto-fill, minmax(min(100%, 240px), 1fr));
  }
  .code :global(div > textarea[rows]) {
    font: var(--fs-2) / 1.5 var(--font-mono);
  }
</style>
