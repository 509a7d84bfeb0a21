<script lang="ts">
  import { onMount } from 'svelte';

  import { contextNote, type ModelPreview } from '#contract/inference/model-fit.ts';
  import { kindOf } from '#contract/inference/model-kind.ts';
  import { PullEngine, type PullModel, type PullReport } from '#contract/inference/models.ts';

  import { Quantization } from '#contract/inference/quantization.ts';
  import { useSession } from '../../app/context.ts';
  import { keepDraft } from '../../app/keep-draft.svelte.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import CheckField from '../../parts/CheckField.svelte';
  import Fold from '../../parts/Fold.svelte';
  import Form from '../../parts/Form.svelte';
  import { bytes, counted } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import SelectField from '../../parts/SelectField.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import TextField from '../../parts/TextField.svelte';
  import DeviceLimitFields from './DeviceLimitFields.svelte';
  import FitTable from './FitTable.svelte';

  /** `bases` are the stored models that an adapter can apply to. */
  const { bases, onstarted, onclose }: { bases: readonly string[]; onstarted: (pull: PullReport) => void; onclose: () => void } = $props();
  const { http } = useSession();
  const reading = new Action();
  let source = $state('');
  let name = $state('');
  let contextSize = $state<number | null>(null);
  let quantize = $state<NonNullable<PullModel['quantize']> | ''>('');
  let engine = $state<PullEngine | ''>('');
  let sha256 = $state('');
  let base = $state('');
  let withProjector = $state(true);
  let limits = $state({});
  let trial = $state(true);
  keepDraft('pull', () => ({ source, name, contextSize, quantize, engine, sha256, base, withProjector, limits, trial }), (kept) => ({ source, name, contextSize, quantize, engine, sha256, base, withProjector, limits, trial } = kept));
  let last = $state.raw<{ readonly of: unknown; readonly preview: ModelPreview } | null>(null);
  let columns: HTMLElement;
  onMount(() => columns.querySelector('input')?.focus());

  const wanted = $derived({
    source: source.trim(),
    contextSize: contextSize ?? undefined,
    quantize: quantize || undefined,
    engine: engine || undefined,
    sha256: sha256.trim().toLowerCase() || undefined,
    withProjector,
  });
  const preview = $derived(last?.of === wanted && base === '' ? last.preview : null);

  async function readPreview(): Promise<void> {
    if (columns.querySelector('form')?.reportValidity() === false) return;
    const of = wanted;
    last = { of, preview: await http.previewModel(of) };
  }
  async function pull(): Promise<void> {
    const more = { name: name.trim() || undefined, base: base || undefined };
    onstarted(await http.pullModel({ ...wanted, ...more, ...limits, trial }));
  }
</script>

<Section title="Pull a model" hint="The coordinator downloads it once, and devices get it from there.">
  <div class="columns" bind:this={columns}>
    <!-- A successful preview clears the error of an earlier pull. -->
    {#key last}
      <Form submit="Pull" onsubmit={pull} oncancel={onclose} cancel="Close">
        <TextField label="Source" name="source" required maxlength={2_000} placeholder="e.g. hf:OWNER/REPOSITORY" hint="A Hugging Face repository with GGUF or safetensors files, or the URL of a GGUF file." bind:value={source} />
        <SelectField label="Quantization" name="quantize" options={[{ value: '', text: 'The repository’s default' }, ...Quantization.options.map((value) => ({ value, text: value }))]} bind:value={quantize} />
        <div class="pair stack">
          <TextField label="Name" name="name" maxlength={120} placeholder={preview?.name ?? 'from the source'} bind:value={name} />
          <NumberField label="Context in tokens" name="contextSize" min={64} max={1_048_576} step={1} placeholder={String(preview?.contextSize ?? 'as fits')} bind:value={contextSize} />
        </div>
        <Fold title="More options" hint="checksum, adapter, engine, devices, projector">
          <TextField label="Expected SHA-256" name="sha256" bind:value={sha256} />
          <SelectField label="LoRA adapter for" name="base" options={[{ value: '', text: 'Not an adapter' }, ...bases.map((value) => ({ value, text: value }))]} bind:value={base} />
          <SelectField label="Engine for embeddings and reranking" name="engine" options={[{ value: '', text: 'Automatic' }, ...PullEngine.options.map((value) => ({ value, text: value }))]} bind:value={engine} />
          <DeviceLimitFields bind:limits />
          <CheckField label="Download the repository's projector for images" name="projector" bind:checked={withProjector} />
          <CheckField label="Try it on a device after the download" bind:checked={trial} />
        </Fold>
      </Form>
    {/key}
    <div class="stack">
      {#if base === ''}
        <p class="ask beside">
          <Button busy={reading.busy} onclick={() => reading.run(readPreview)}>Preview fit</Button>
          <span class="quiet" role="status">{reading.busy ? 'Reading the header of the file …' : 'Reads only the header of the file.'}</span>
        </p>
      {/if}
      {#if reading.problem}<Problem problem={reading.problem} title="The preview failed." />{/if}
      <div class="stack" aria-live="polite">
        {#if preview}
          {const { architecture, contextLength } = $derived(preview.facts)}
          <p><b>{preview.file ?? preview.name}</b>: {bytes(preview.size)} to download{preview.isConverted ? ' and convert' : ''}, {kindOf(preview.facts)} ({architecture}){contextLength === null ? '' : `, trained for ${counted(contextLength, 'token')}`}</p>
          {#if preview.engineNote}<p class="quiet"><Sentence text={preview.engineNote} /></p>{/if}
          {#if preview.contextCost}<p class="quiet"><Sentence text={contextNote(preview.name, preview) ?? ''} /></p>{/if}
          {#if preview.missingDiskBytes > 0}<Notice tone="bad"><p>The coordinator's disk lacks {bytes(preview.missingDiskBytes)} for this download.</p></Notice>{/if}
          <FitTable fit={preview} />
        {/if}
      </div>
    </div>
  </div>
</Section>

<style>
  .columns {
    gap: var(--sp-4) var(--sp-6);
  }
  .pair {
    grid-template-columns: repeat(2, minmax(0, 1fr));
  }
  .ask {
    gap: var(--sp-3);
  }
  @media (width > 980px) {
    .columns {
      grid-template-columns: minmax(0, 480px) minmax(0, 1fr);
    }
    .ask {
      margin-top: 21px;
    }
  }
</style>
