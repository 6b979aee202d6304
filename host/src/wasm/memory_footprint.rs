//! The memory of the host that a component needs besides its linear memories and tables. The compiler measures it once.
//!
//! The engine allocates this memory without asking a limiter, and has no stable interface that reports it. So this file uses the
//! engine's own translator. The tests in `tests/footprint.rs` fail if a new version of the engine changes its results.

use std::collections::BTreeSet;

use wasmtime::Engine;
use wasmtime::component::__internal::wasmtime_environ as environ;

use self::environ::component::{
    ComponentTranslation, ComponentTypesBuilder, GlobalInitializer, InstantiateModule, Trampoline,
    Translator, VMComponentOffsets,
};
use self::environ::object::read::elf::ElfFile64;
use self::environ::object::{Endianness, Object as _, ObjectSection as _};
use self::environ::wasmparser::Validator;
use self::environ::{HostPtr, Module, ScopeVec, Tunables, VMOffsets};

/// Handles of resources that the instances of one turn may hold at the same time.
pub(super) const HANDLES_MAX: usize = 16_000;
/// Resource types of a component, with those of its imports and of each nested instance. The destructor of one type can be the
/// built-in `resource.drop` of another. The engine checks no stack in such a chain, which takes up to 160 bytes for each type.
pub(super) const RESOURCE_TYPES_MAX: u32 = 1_000;
/// Why a component with more is rejected.
pub(super) const MANY_RESOURCE_TYPES: &str = "more than 1,000 resource types";
/// Entries in the async engine's table of one turn. A timer or a request takes one, a stream or a future three.
pub(super) const ASYNC_ITEMS_MAX: usize = 4_096;
/// These entries with the host's work for them, and the second stack of the turn.
const ASYNC_BYTES: usize = ASYNC_ITEMS_MAX * 1024 + 512 * 1024;
/// The handles of one component instance for these entries.
const ASYNC_HANDLE_TABLE_BYTES: usize = 24 * ASYNC_ITEMS_MAX;
/// Why a component is rejected whose parts could each wait on their own stack, and pass each other values that no limit counts.
pub(super) const ASYNC_COMPOSITION: &str = "async calls, streams or futures between its own parts";
/// The engine's table of one component instance with this many handles. It never shrinks.
const HANDLE_TABLE_BYTES: usize = 24 * HANDLES_MAX.next_power_of_two();
/// The engine's records of a core instance or a component instance, without its context.
const INSTANCE_BYTES: usize = 512;
/// The engine's record of a passive element segment or a resource type.
const RECORD_BYTES: usize = 64;
/// An element of a passive segment. Each instance has its own copy.
const ELEMENT_BYTES: usize = size_of::<wasmtime::ValRaw>();
/// The engine decodes the metadata of machine code, such as types and initial tables. That takes up to about this many times its
/// size.
const METADATA_FACTOR: usize = 32;
/// What a core function type counts. Each loaded component has an array with up to 4 bytes for every type of its engine. So a
/// type can cost 2 KiB in 512 components, even after its own was evicted. This keeps the arrays below an eighth of the limit.
pub(super) const CORE_TYPE_BYTES: usize = 16 * 1024;

/// What a component needs in the memory of the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Footprint {
    /// Bytes while the component is loaded: its machine code and data, the decoded metadata, and its core types.
    pub(super) loaded_bytes: usize,
    /// Bytes for each turn: the contexts of its instances, their passive element segments and their tables of handles.
    pub(super) instance_bytes: usize,
    /// The code is for the async engine.
    pub(super) is_async: bool,
}

impl Footprint {
    /// The size of [`Self::to_bytes`].
    pub(super) const BYTES: usize = 24;

    /// Measures a component that `engine` has compiled to `code`.
    ///
    /// # Errors
    /// If the component or the code is not valid, or the component has [`ASYNC_COMPOSITION`] or [`MANY_RESOURCE_TYPES`].
    pub(super) fn measure(
        engine: &Engine,
        component: &[u8],
        code: &[u8],
    ) -> wasmtime::Result<Self> {
        let decoded_bytes = metadata_bytes(code)?.saturating_mul(METADATA_FACTOR);
        let translated = translate(engine, component)?;
        let type_bytes = translated.core_types * CORE_TYPE_BYTES;
        Ok(Self {
            loaded_bytes: (code.len() + type_bytes).saturating_add(decoded_bytes),
            instance_bytes: translated.instance_bytes,
            is_async: engine.get_concurrency_support(),
        })
    }

    /// Encodes each field with 64 bits, in little-endian order.
    pub(super) fn to_bytes(self) -> Vec<u8> {
        [
            usize::from(self.is_async),
            self.loaded_bytes,
            self.instance_bytes,
        ]
        .map(|bytes| (bytes as u64).to_le_bytes())
        .concat()
    }

    /// Decodes the footprint at the end of `bytes`. Returns `None` if they are too short.
    pub(super) fn from_end(bytes: &[u8]) -> Option<Self> {
        let (rest, instance) = bytes.split_last_chunk()?;
        let (rest, loaded) = rest.split_last_chunk()?;
        let is_async = rest.last_chunk()?;
        Some(Self {
            loaded_bytes: usize::try_from(u64::from_le_bytes(*loaded)).ok()?,
            instance_bytes: usize::try_from(u64::from_le_bytes(*instance)).ok()?,
            is_async: u64::from_le_bytes(*is_async) != 0,
        })
    }
}

fn metadata_bytes(code: &[u8]) -> wasmtime::Result<usize> {
    let file = ElfFile64::<Endianness>::parse(code)
        .map_err(|error| wasmtime::format_err!("the machine code is not valid: {error}"))?;
    let section = file
        .section_by_name(environ::obj::ELF_WASMTIME_INFO)
        .ok_or_else(|| wasmtime::format_err!("the machine code has no metadata"))?;
    Ok(usize::try_from(section.size())?)
}

/// What the translator of the engine shows about a component.
struct Translated {
    /// See [`Footprint::instance_bytes`].
    instance_bytes: usize,
    /// The number of different function types in all core modules and adapters.
    core_types: usize,
}

fn translate(engine: &Engine, component: &[u8]) -> wasmtime::Result<Translated> {
    let mut tunables = Tunables::default_host();
    tunables.concurrency_support = engine.get_concurrency_support();
    let mut validator = Validator::new_with_features(engine.get_wasm_features());
    let mut types = ComponentTypesBuilder::new(&validator);
    let scope = ScopeVec::new();
    let (translation, modules) =
        Translator::new(&tunables, &mut validator, &mut types, &scope).translate(component)?;
    let component = &translation.component;
    wasmtime::ensure!(
        component.num_resources <= RESOURCE_TYPES_MAX,
        "{MANY_RESOURCE_TYPES}"
    );
    let mut bytes = VMComponentOffsets::new(HostPtr, component).size_of_vmctx() as usize
        + component.num_runtime_component_instances as usize * INSTANCE_BYTES
        + component.num_resources as usize * RECORD_BYTES
        + large_handle_tables(&translation) * HANDLE_TABLE_BYTES;
    if tunables.concurrency_support {
        bytes += async_bytes(&translation)?;
    }
    // The translator has flattened nested components. A host provides no modules, so all that run are static.
    for initializer in &component.initializers {
        if let GlobalInitializer::InstantiateModule(InstantiateModule::Static(index, _), _) =
            initializer
        {
            bytes = bytes.saturating_add(core_instance_bytes(&modules[*index].module));
        }
    }
    Ok(Translated {
        instance_bytes: bytes,
        core_types: types.module_types_builder().wasm_types().count(),
    })
}

/// What a turn needs more in the async engine.
fn async_bytes(translation: &ComponentTranslation) -> wasmtime::Result<usize> {
    let is_composed = translation.trampolines.values().any(|trampoline| {
        matches!(
            trampoline,
            Trampoline::PrepareCall { .. }
                | Trampoline::StreamTransfer
                | Trampoline::FutureTransfer
        )
    });
    wasmtime::ensure!(!is_composed, "{ASYNC_COMPOSITION}");
    let instances = translation.component.num_runtime_component_instances as usize;
    Ok(ASYNC_BYTES + instances * ASYNC_HANDLE_TABLE_BYTES)
}

/// The context has the globals, the imports and the references to functions.
fn core_instance_bytes(module: &Module) -> usize {
    let segments: usize = module
        .passive_elements
        .values()
        .map(|(_, elements)| RECORD_BYTES + *elements as usize * ELEMENT_BYTES)
        .sum();
    INSTANCE_BYTES + VMOffsets::new(HostPtr, module).size_of_vmctx() as usize + segments
}

/// The number of component instances that can have [`HANDLES_MAX`] handles, one after the other. Guests that neither create
/// handles nor pass them to each other have only the few of the host.
fn large_handle_tables(translation: &ComponentTranslation) -> usize {
    let mut instances = BTreeSet::new();
    let mut passes_handles = false;
    for trampoline in translation.trampolines.values() {
        match trampoline {
            Trampoline::ResourceNew { instance, .. } => {
                instances.insert(*instance);
            }
            Trampoline::ResourceTransferOwn | Trampoline::ResourceTransferBorrow => {
                passes_handles = true;
            }
            _ => {}
        }
    }
    if passes_handles {
        // every instance that calls or is called has options
        let options = translation.component.options.values();
        instances.extend(options.map(|options| options.instance));
    }
    instances.len()
}
