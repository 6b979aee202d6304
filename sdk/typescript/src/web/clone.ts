// oxlint-disable-next-line import/no-unassigned-import -- it installs the global itself
import "core-js/modules/web.structured-clone.js";
