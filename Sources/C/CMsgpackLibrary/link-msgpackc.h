// Including this header links libmsgpackc; see module.modulemap.
